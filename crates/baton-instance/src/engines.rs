//! Handles the tables of a restored server that do not use InnoDB.
//!
//! A backup has no rows of a MEMORY table, so an archived `UPDATE` of one would stop the replay. During the replay such
//! a table therefore uses BLACKHOLE, which accepts every change.

use std::collections::BTreeSet;

use baton_backup::Result;
use baton_core::report::printable;
use baton_mysql::dialect::instance::{
    offline::{OTHER_TABLES, to_blackhole},
    tables::{qualified, to_innodb},
};

use super::offline::{LONG, Offline};

/// Number of names in a note.
const LISTED_MAX: usize = 5;

/// The MEMORY tables, whose rows the backup lacks, and the tables that already used BLACKHOLE.
#[derive(Debug, Default)]
pub(super) struct Engines {
    emptied: BTreeSet<String>,
    blackholes: BTreeSet<String>,
}

impl Engines {
    /// Prepares a server that has just started for a replay.
    pub(super) async fn prepare(&mut self, server: &mut Offline) -> Result<()> {
        let first = self.emptied.is_empty();
        for (name, engine) in tables(server).await? {
            if engine == "MEMORY" {
                server.sql.rows_within(&to_blackhole(&name), LONG).await?;
                self.emptied.insert(name);
            } else if engine == "BLACKHOLE" && first {
                self.blackholes.insert(name);
            }
        }
        Ok(())
    }

    /// Converts the tables to InnoDB, because a clone copies no other engine. Returns notes for the status.
    pub(super) async fn finish(self, server: &mut Offline) -> Result<Vec<String>> {
        let (mut converted, mut notes) = (Vec::new(), Vec::new());
        for (name, engine) in tables(server).await? {
            if engine == "BLACKHOLE" && (self.emptied.is_empty() || self.blackholes.contains(&name)) {
                continue;
            }
            match server.sql.rows_within(&to_innodb(&name), LONG).await {
                Ok(_) => converted.push(name),
                Err(error) if error.code.is_none() || engine == "BLACKHOLE" => return Err(error.into()),
                Err(error) => {
                    notes.push(printable::line(&format!("no replica can join until {name} uses InnoDB: {error}")))
                }
            }
        }
        notes.truncate(LISTED_MAX);
        notes.extend(list("converted to InnoDB", &converted));
        notes.extend(list("a backup has no rows of these MEMORY tables", &Vec::from_iter(self.emptied)));
        Ok(notes)
    }
}

/// Returns the quoted name and the engine of each table.
async fn tables(server: &mut Offline) -> Result<Vec<(String, String)>> {
    let rows = server.sql.rows_within(OTHER_TABLES, LONG).await?.into_iter().filter_map(|row| row.try_into().ok());
    Ok(rows.map(|[schema, name, engine]: [String; 3]| (qualified(&schema, &name), engine)).collect())
}

/// Returns a note with `heading` and the first few `names`, or `None` if there are no names.
pub(super) fn list(heading: &str, names: &[String]) -> Option<String> {
    let more = names.len().checked_sub(LISTED_MAX).filter(|more| *more > 0).map(|more| format!(" and {more} more"));
    let listed = names[..names.len().min(LISTED_MAX)].join(", ");
    (!names.is_empty()).then(|| printable::line(&format!("{heading}: {listed}{}", more.unwrap_or_default())))
}
