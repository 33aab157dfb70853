//! Notices that the source's server has replaced the binary log which this cluster follows. Each instance keeps its own
//! bookmark and its finding on its volume, so that both survive a restart and a change of the head.

use std::{path::PathBuf, time::Duration};

use baton_core::{
    instances::protocol::CloneRequest,
    standby::{
        feed::Offer,
        report::{Obstacle, Reason},
        side::Phase,
    },
};
use baton_import::Bookmark;
use baton_mysql::session::Session;
use serde::{Deserialize, Serialize};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::witness::{Step, Witness};
use crate::{files, manager::Manager};

/// Interval at which a bookmark is stored if only its GTIDs have changed.
const STORE: Duration = Duration::from_secs(10);
/// Time before a failed comparison of the witness, or the search for a replica, is repeated.
const RETRY: Duration = Duration::from_secs(30);
const TOPIC: &str = "source bookmark";

/// The content of [`files::Volume::source_bookmark`].
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct State {
    bookmark: Bookmark,
    witness: Option<Witness>,
    is_replaced: bool,
}

#[derive(Debug)]
pub(super) struct Continuity {
    path: PathBuf,
    state: State,
    stored: (Instant, State),
    /// Whether the log has not been checked in the current session. The source may have restarted before it.
    is_new: bool,
    /// At most one comparison of the witness, which can take longer than a reading. Its result is the UUID of the server
    /// and whether that has the witness.
    comparison: JoinSet<Option<(String, bool)>>,
    /// Whether the last reading had a witness, and the start of its session.
    reads_replica: bool,
    opened: Instant,
}

impl Continuity {
    pub(super) async fn load(manager: &Manager) -> Self {
        let path = manager.settings.volume().source_bookmark();
        let file = path.clone();
        let read = files::blocking(move || files::read_json::<State>(&file)).await;
        let failed = |error| tracing::warn!(%error, "an earlier reset of the source's binary logs will not be noticed");
        let state = read.map_err(failed).ok().flatten().unwrap_or_default();
        Self {
            path,
            stored: (Instant::now(), state.clone()),
            state,
            is_new: true,
            comparison: JoinSet::new(),
            reads_replica: false,
            opened: Instant::now(),
        }
    }

    pub(super) fn is_replaced(&self) -> bool {
        self.state.is_replaced
    }

    /// Checks the log while the cluster follows the source. `is_new` means that `session` has just been opened.
    pub(super) async fn check(
        &mut self,
        session: &mut Session,
        is_new: bool,
        phase: Option<Phase>,
    ) -> Result<(), String> {
        self.is_new |= is_new;
        self.opened = if is_new { Instant::now() } else { self.opened };
        if self.watches(phase) {
            let continues =
                Box::pin(self.state.bookmark.advance(session, self.is_new)).await.map_err(|error| error.message)?;
            (self.state.is_replaced, self.is_new) = (!continues, false);
        }
        Ok(())
    }

    /// Checks that the server which made `offer` has the same history as the other side's servers that were read before.
    pub(super) async fn check_side(
        &mut self,
        (login, session): (&CloneRequest, &mut Session),
        offer: &Offer,
        phase: Option<Phase>,
    ) -> Result<(), String> {
        if !self.watches(phase) {
            return Ok(());
        }
        if let (Some(Ok(Some((server, is_logged)))), Some(witness)) =
            (self.comparison.try_join_next(), &mut self.state.witness)
        {
            (witness.server, self.state.is_replaced) = (server, !is_logged);
        }
        let newest = Witness::read(session, &offer.uuid).await?;
        self.reads_replica = newest.is_some();
        // The bookmark has left the witness's server, and does not cover a return to it.
        self.state.witness.iter_mut().filter(|it| it.server != offer.uuid).for_each(|it| it.server.clear());
        match self.state.witness.as_ref().map(|known| (known, known.step(offer, newest.as_ref()))) {
            _ if !self.comparison.is_empty() => {}
            Some((known, Step::Compare)) => {
                drop(self.comparison.spawn(compare(known.clone(), login.clone(), offer.clone())))
            }
            Some((_, Step::Wait)) => {}
            // A replica that has just started has applied nothing.
            Some((_, Step::Replace)) | None => self.state.witness = newest.or(self.state.witness.take()),
        }
        Ok(())
    }

    /// Checks whether the session should be replaced, because the witness gets old. Its replica may have been promoted.
    pub(super) fn wants_another_server(&self) -> bool {
        self.state.witness.is_some() && !self.reads_replica && self.opened.elapsed() >= RETRY
    }

    fn watches(&self, phase: Option<Phase>) -> bool {
        matches!(phase, Some(Phase::Standby | Phase::Promoting)) && !self.state.is_replaced
    }

    /// Stores the state if that is due. A cluster that no longer follows the source forgets it.
    pub(super) async fn store(&mut self, manager: &Manager, phase: Option<Phase>) {
        if matches!(phase, Some(Phase::Copying | Phase::Primary | Phase::Demoting)) {
            (self.state, self.comparison) = (State::default(), JoinSet::new());
        }
        let (at, stored) = &self.stored;
        let is_similar =
            stored.is_replaced == self.state.is_replaced && stored.bookmark.has_same_start(&self.state.bookmark);
        if *stored == self.state || is_similar && at.elapsed() < STORE {
            return;
        }
        let (path, state) = (self.path.clone(), self.state.clone());
        let failure = files::blocking(move || files::write_json(&path, &state)).await.err();
        if failure.is_none() {
            self.stored = (Instant::now(), self.state.clone());
        }
        manager.warn(TOPIC, failure.map(|error| format!("failed to store the position of the source: {error}")));
    }
}

async fn compare(witness: Witness, login: CloneRequest, offer: Offer) -> Option<(String, bool)> {
    match witness.is_logged(login, &offer.gtids).await {
        Ok(is_logged) => Some((offer.uuid, is_logged)),
        Err(error) => {
            tracing::warn!(%error, "failed to check whether the source has used a GTID again; retrying");
            sleep(RETRY).await;
            None
        }
    }
}

/// Returns the obstacle for a replaced log.
pub(super) fn replaced() -> Obstacle {
    Reason::FellBehind.because(
        "the source's binary logs were reset, or it has returned to an earlier state, so equal GTIDs no longer mean equal \
         data; start again with `kubectl baton recopy`",
    )
}
