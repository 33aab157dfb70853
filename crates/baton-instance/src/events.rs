//! Gives the scheduled events in a copy the status that they have on the primary. On a replica all of them are
//! `REPLICA_SIDE_DISABLED`, and an applier disables each event that it creates or alters.

use std::collections::BTreeMap;

use baton_backup::Result;
use baton_mysql::dialect::events;

use super::offline::{LONG, Offline};

/// Whether each event is enabled, by database and lower-case name. `REPLICA_SIDE_DISABLED` events are omitted.
pub(super) type Enabled = BTreeMap<(String, String), bool>;

/// Parses the result of [`events::LIST`].
pub(super) fn parse(rows: &[Vec<String>]) -> Enabled {
    let known = rows.iter().filter_map(|row| match row.as_slice() {
        [schema, name, status, ..] if status == "ENABLED" || status == "DISABLED" => {
            Some(((schema.clone(), name.to_lowercase()), status == "ENABLED"))
        }
        _ => None,
    });
    known.collect()
}

pub(super) async fn read(server: &mut Offline) -> Result<Enabled> {
    Ok(parse(&server.sql.rows_within(events::LIST, LONG).await?))
}

/// Sets the status of the events. Returns the names of those whose status is unknown, or cannot be set.
pub(super) async fn set(server: &mut Offline, wanted: &Enabled) -> Result<Vec<String>> {
    let (rows, mut left) = (server.sql.rows_within(events::LIST, LONG).await?, Vec::new());
    let (current, mut session) = (parse(&rows), server.connect().await?);
    for row in rows.into_iter().filter_map(|row| <[String; 6]>::try_from(row).ok()) {
        let (key, name) = ((row[0].clone(), row[1].to_lowercase()), format!("{}.{}", row[0], row[1]));
        let done = match (wanted.get(&key), current.get(&key)) {
            (Some(enabled), now) if now != Some(enabled) => {
                session.execute(&events::set_enabled(row, *enabled)).await.is_ok()
            }
            (_, now) => now.is_some(),
        };
        left.extend((!done).then_some(name));
    }
    Ok(left)
}
