//! Recognizes the binary log that an earlier reading has seen. GTIDs alone cannot show that: a server uses them again
//! after its logs were reset, or after it has returned to an earlier state.

use baton_core::model::gtid::GtidSet;
use baton_mysql::session::Session;
use serde::{Deserialize, Serialize};

use super::{query, records};
use crate::{connection::Record, error::Result, sql::server as sql};

/// Number of events by which a file is recognized: its header, and a small transaction.
const EVENTS_MAX: usize = 8;
/// Number of events before the first one that can be large.
const EVENTS_MIN: usize = 3;
/// Size of an event above which the list ends before it, in bytes. Each reading transfers the listed statements.
const EVENT_BYTES_MAX: u64 = 64 << 10;

/// The state of a server's binary log at one time. It is stored on the volume, so fields may only be added.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Bookmark {
    server_uuid: String,
    /// Also those of other servers: a replica that has lost them may have returned to a snapshot together with its source.
    #[serde(rename = "own")]
    executed: GtidSet,
    /// The active file. No transaction of `executed` is in a later one.
    file: String,
    start: Start,
    /// A value that changes with each start of the server.
    run: String,
    /// Whether the last attempt to list new events has not ended. An event can be too large to be listed.
    #[serde(skip)]
    has_failed: bool,
}

/// The first events of a file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Start {
    /// The transactions of the earlier files. A server that ends during its start leaves a file without them.
    previous: Option<GtidSet>,
    /// The end position of each event, and the XID of a commit, which counts the server's statements.
    events: Vec<(u64, Option<u64>)>,
    /// Whether a large event follows.
    is_cut: bool,
}

impl Start {
    async fn read(session: &mut Session, file: &str, limit: usize) -> Result<Self> {
        let text = sql::events(file, 4, limit.max(EVENTS_MIN));
        let [listed] = query(session, "list the start of the source's binary log", &text).await?;
        Ok(Self::of(&Vec::from_iter(records(listed))))
    }

    fn of(listed: &[Record]) -> Self {
        let previous = listed.iter().find(|event| event.text(2) == "Previous_gtids").and_then(|it| it.gtids(5).ok());
        let small =
            listed.iter().take_while(|event| event.number(4).saturating_sub(event.number(1)) <= EVENT_BYTES_MAX);
        let xid = |info: String| info.rsplit_once("/* xid=")?.1.strip_suffix(" */")?.parse().ok();
        let events = Vec::from_iter(small.map(|event| (event.number(4), xid(event.text(5)))));
        Self { previous, is_cut: events.len() < listed.len(), events }
    }

    /// A file can have grown, and a crash can have removed an unconfirmed transaction.
    fn agrees_with(&self, other: &Self) -> bool {
        self.previous.as_ref().zip(other.previous.as_ref()).is_none_or(|(left, right)| left == right)
            && self.events.iter().zip(&other.events).all(|(left, right)| left == right)
    }
}

impl Bookmark {
    /// Moves to the end of the log. Returns `false`, and stays, if the server has lost a part of the log up to here.
    /// Another server, such as a new primary, counts as a continuation. So does any, for the default value.
    /// `is_new` means that this is the first reading in `session`.
    ///
    /// # Errors
    /// The server does not respond, denies a query, or deletes a file in the meantime.
    pub async fn advance(&mut self, session: &mut Session, is_new: bool) -> Result<bool> {
        // The new start is read first, so that the check of the old one covers a reset in between.
        let mut next = self.read_next(session).await?;
        next.run = if is_new || self.run.is_empty() { run(session).await? } else { self.run.clone() };
        if self.server_uuid == next.server_uuid && !self.executed.is_empty() {
            let lost = self.executed.subtract(&self.still_logged(session, &next).await?);
            // A server never uses a GTID of `gtid_purged` again.
            if !lost.is_empty() && !purged(session).await?.contains(&lost) {
                return Ok(false);
            }
        }
        *self = next;
        Ok(true)
    }

    /// Checks whether both bookmarks recognize a file in the same way.
    pub fn has_same_start(&self, other: &Self) -> bool {
        (&self.server_uuid, &self.file, &self.start) == (&other.server_uuid, &other.file, &other.start)
    }

    async fn read_next(&mut self, session: &mut Session) -> Result<Self> {
        let text = sql::log_end(session.version);
        let results = query(session, "read the position of the source's binary log", &text).await?;
        let [server, status] = results.map(|rows| records(rows).next().unwrap_or_default());
        let (server_uuid, file) = (server.text(0), status.text(0));
        let mut next = Self { executed: server.gtids(1)?, server_uuid, file, ..Self::default() };
        if next.executed.is_empty() || next.file.is_empty() {
            return Ok(next);
        }
        let known = (self.server_uuid == next.server_uuid && self.file == next.file).then_some(&self.start);
        let is_cut = self.has_failed || known.is_some_and(|start| start.is_cut);
        let limit = if is_cut { known.map_or(0, |start| start.events.len()) } else { EVENTS_MAX };
        self.has_failed = true;
        next.start = Start::read(session, &next.file, limit).await?;
        (next.start.is_cut, self.has_failed) = (next.start.is_cut || is_cut, false);
        Ok(next)
    }

    /// Returns the transactions that the server has logged up to the end of this bookmark's file, or none if that file
    /// was deleted or replaced.
    async fn still_logged(&self, session: &mut Session, now: &Self) -> Result<GtidSet> {
        if self.file == now.file {
            // Each start opens a new file. After a return to a snapshot, that file can begin exactly as it did before.
            return Ok(if self.run == now.run && self.start.agrees_with(&now.start) {
                now.executed.clone()
            } else {
                GtidSet::default()
            });
        }
        let [files] = query(session, "list the source's binary logs", sql::BINARY_LOGS).await?;
        let mut files = Vec::from_iter(records(files).map(|file| file.text(0))).into_iter();
        if files.any(|file| file == self.file)
            && self.start.agrees_with(&Start::read(session, &self.file, self.start.events.len()).await?)
        {
            for later in files {
                if let Some(previous) = Start::read(session, &later, EVENTS_MIN).await?.previous {
                    return Ok(previous);
                }
            }
        }
        Ok(GtidSet::default())
    }
}

async fn run(session: &mut Session) -> Result<String> {
    let [_, rows, _] = query(session, "read the time of the source's start", sql::FIXED_UPTIME).await?;
    Ok(records(rows).next().unwrap_or_default().text(1))
}

async fn purged(session: &mut Session) -> Result<GtidSet> {
    let [rows] = query(session, "read the source's gtid_purged", crate::sql::locks::PURGED).await?;
    records(rows).next().unwrap_or_default().gtids(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(events: &[(u64, u64, &str)]) -> Start {
        let record = |(from, to, info): &(u64, u64, &str)| {
            Record(["", &from.to_string(), "", "", &to.to_string(), info].map(|it| Some(it.into())).into())
        };
        Start::of(&Vec::from_iter(events.iter().map(record)))
    }

    #[test]
    fn file_is_recognized_by_its_positions_and_xids_up_to_a_large_event() {
        let first = start(&[(4, 127, ""), (127, 158, "COMMIT /* xid=7 */")]);
        assert!(first.agrees_with(&start(&[(4, 127, "")])) && !first.is_cut);
        assert!(!first.agrees_with(&start(&[(4, 127, ""), (127, 158, "COMMIT /* xid=8 */")])));
        assert!(!first.agrees_with(&start(&[(4, 127, ""), (127, 159, "COMMIT /* xid=7 */")])));
        let cut = start(&[(4, 127, ""), (127, 1 << 20, ""), (1 << 20, 1 << 20, "")]);
        assert_eq!(cut, Start { previous: None, events: vec![(127, None)], is_cut: true });
        let after = |count: u64| Start {
            previous: Some(format!("11111111-1111-1111-1111-111111111111:1-{count}").parse().unwrap()),
            ..first.clone()
        };
        assert!(after(900).agrees_with(&after(900)) && !after(900).agrees_with(&after(1000)));
    }
}
