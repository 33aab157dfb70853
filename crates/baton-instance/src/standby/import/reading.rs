//! Reads the position of an imported server, and whether it has stopped changing.

use std::{collections::BTreeSet, time::Duration};

use baton_backup::standby::event_hash;
use baton_core::model::gtid::GtidSet;
use baton_import::State;
use baton_mysql::{
    dialect::{
        events,
        instance::standby::{INNODB_STATUS, SOURCE_REPLICATES},
    },
    last_commits::OpenChanges,
    session::Session,
};
use tokio::time::Instant;

use super::super::source::STEP_MS;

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
    still: Option<Still>,
    events_at: Option<Instant>,
}

/// A period in which every reading has found the source read-only, and in the same state.
#[derive(Debug)]
struct Still {
    executed: GtidSet,
    super_read_only: bool,
    since: Instant,
    /// An XA transaction can still commit (M15), and so can one of an account with `SUPER`.
    open: OpenChanges,
}

impl Still {
    /// Checks whether the period is long enough, and the open transactions have ended.
    async fn is_final(&mut self, session: &mut Session) -> Result<bool, String> {
        if (self.super_read_only || self.since.elapsed() >= STILL) && !self.open.have_ended() {
            self.open.update(&rows(session, INNODB_STATUS).await?, &[]).map_err(|error| error.message)?;
        }
        Ok(self.open.have_ended())
    }
}

impl Reader {
    /// Returns the source's `gtid_purged` and `gtid_executed`.
    pub(in super::super) async fn read(&mut self, session: &mut Session) -> Result<[GtidSet; 2], String> {
        self.remains.is_final = false;
        // The transactions and the channels are checked first: what they committed before their end is then in the position.
        let mut before = self.still.take();
        let was_final = match &mut before {
            Some(still) => still.is_final(session).await?,
            None => false,
        };
        let replicates = rows(session, SOURCE_REPLICATES).await?.concat() == ["1"];
        let State { executed, purged, read_only, super_read_only, committing } =
            baton_import::state(session).await.map_err(|error| error.message)?;
        let is_stopped = read_only && !committing && !replicates;
        let before = before.filter(|it| is_stopped && it.executed == executed && it.super_read_only == super_read_only);
        if self.events_at.is_none_or(|at| at.elapsed() >= EVENTS) || is_stopped && before.is_none() {
            let listed = rows(session, events::LIST).await?;
            let enabled = listed.iter().filter(|row| row.get(2).is_some_and(|status| status == "ENABLED"));
            self.remains.events = Some(enabled.map(|row| event_hash(&row[0], &row[1])).collect());
            self.events_at = Some(Instant::now());
        }
        self.remains.is_final = was_final && before.is_some();
        let begin = || Still {
            executed: executed.clone(),
            super_read_only,
            since: Instant::now(),
            open: OpenChanges::default(),
        };
        self.still = before.or_else(|| is_stopped.then(begin));
        Ok([purged, executed])
    }
}

async fn rows(session: &mut Session, text: &str) -> Result<Vec<Vec<String>>, String> {
    session.text_rows("a query on the source", text, STEP_MS).await.map_err(|error| error.to_string())
}
