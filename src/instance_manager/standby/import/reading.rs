//! Reads the position of an imported server, and whether it has stopped changing.

use std::{collections::BTreeSet, time::Duration};

use tokio::time::Instant;

use super::super::source::STEP_MS;
use crate::{
    backup::standby::event_hash,
    core::model::gtid::GtidSet,
    mysql::{
        dialect::{events, instance::standby::SOURCE_REPLICATES},
        session::Session,
    },
};

/// Time for which a source with `read_only` but without `super_read_only` must commit nothing. An application with
/// `SUPER` can still write to it.
const STILL: Duration = Duration::from_secs(1);
/// Interval at which the scheduled events are read.
const EVENTS: Duration = Duration::from_secs(10);

/// The state of the source that a promotion depends on, besides its transactions.
#[derive(Debug, Clone, Default)]
pub(in super::super) struct Remains {
    /// Whether the source commits nothing more.
    pub(in super::super) is_final: bool,
    /// The [`event_hash`] of each enabled event.
    pub(in super::super) events: Option<BTreeSet<String>>,
}

/// The state between two readings.
#[derive(Debug, Default)]
pub(in super::super) struct Reader {
    pub(in super::super) remains: Remains,
    /// The position of a read-only source, and the time since which it is unchanged.
    still: Option<(GtidSet, Instant)>,
    events_at: Option<Instant>,
}

impl Reader {
    /// Returns the source's `gtid_purged` and `gtid_executed`.
    pub(in super::super) async fn read(&mut self, session: &mut Session) -> Result<[GtidSet; 2], String> {
        self.remains.is_final = false;
        // The channels are checked first: what they applied before their removal is then in the position.
        let replicates = rows(session, SOURCE_REPLICATES).await?.concat() == ["1"];
        let state = baton_import::state(session).await.map_err(|error| error.message)?;
        let is_stopped = state.read_only && !state.committing && !replicates;
        let before = self.still.take().filter(|(gtids, _)| *gtids == state.executed);
        if self.events_at.is_none_or(|at| at.elapsed() >= EVENTS) || is_stopped && before.is_none() {
            let listed = rows(session, events::LIST).await?;
            let enabled = listed.iter().filter(|row| row.get(2).is_some_and(|status| status == "ENABLED"));
            self.remains.events = Some(enabled.map(|row| event_hash(&row[0], &row[1])).collect());
            self.events_at = Some(Instant::now());
        }
        self.still = is_stopped.then(|| before.unwrap_or_else(|| (state.executed.clone(), Instant::now())));
        self.remains.is_final =
            self.still.as_ref().is_some_and(|(_, at)| state.super_read_only || at.elapsed() >= STILL);
        Ok([state.purged, state.executed])
    }
}

async fn rows(session: &mut Session, text: &str) -> Result<Vec<Vec<String>>, String> {
    session.text_rows("a query on the source", text, STEP_MS).await.map_err(|error| error.to_string())
}
