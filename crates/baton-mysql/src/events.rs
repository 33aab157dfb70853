//! Reads scheduled events and changes their status.

use std::collections::BTreeSet;

use mysql_async::Row;
use tokio::time::Instant;

use super::{
    dialect::events::{self as sql, Event, Status},
    error::SessionError,
    rows::Named,
    session::Session,
};
use baton_core::model::observation::EventName;

/// Timeout for listing the scheduled events, in milliseconds.
const LIST_MS: u64 = 1000;

/// Lists the scheduled events that Baton's account can see.
pub(super) async fn list(session: &mut Session) -> Result<Vec<Event>, SessionError> {
    let rows = session.optional_rows("the query on information_schema.EVENTS", sql::LIST, LIST_MS).await?;
    Ok(rows.iter().flatten().filter_map(event).collect())
}

fn event(row: &Row) -> Option<Event> {
    let text = |column| Named(row).text(&[column]);
    Some(Event {
        name: EventName { schema: text("EVENT_SCHEMA")?, name: text("EVENT_NAME")? },
        status: match text("STATUS")?.as_str() {
            "ENABLED" => Status::Enabled,
            "DISABLED" => Status::Disabled,
            _ => Status::ReplicaSideDisabled,
        },
        definer: text("DEFINER")?,
        charset: text("CHARACTER_SET_CLIENT")?,
        collation: text("COLLATION_CONNECTION")?,
    })
}

/// Sets the new status of each named event that currently has the status `from`, on this server only. If one event
/// cannot be altered, the others still are, and the first error is returned. The session is closed afterward, because
/// its settings have changed.
pub(super) async fn alter(
    mut session: Session,
    from: Status,
    changes: &[(&BTreeSet<EventName>, Status)],
    until: Instant,
) -> Result<(), SessionError> {
    let events = list(&mut session).await?;
    session.change("SET sql_log_bin = 0", sql::UNLOGGED, until).await?;
    let mut result = Ok(());
    for event in events.iter().filter(|event| event.status == from) {
        let Some((_, status)) = changes.iter().find(|(names, _)| names.contains(&event.name)) else { continue };
        session.change("SET character_set_client", &sql::names(event), until).await?;
        match session.change("ALTER EVENT", &sql::alter(event, *status), until).await {
            Err(error) if error.code.is_none() => return Err(error),
            altered => result = result.and(altered),
        }
    }
    session.close().await;
    result
}
