//! In-memory state for an old primary that may be alive (forced failover, switchover or stalled commits), and for
//! making it writable again.

use std::collections::BTreeSet;

use super::{Phase, Recovery};
use crate::{gtid::GtidSet, id::ServerAddr, observation::Observation, snapshot::Snapshot, time::Mono};

/// Returns a server's last known executed set, unless it is too long to persist.
pub(super) fn set_of(snapshot: &Snapshot, server: &ServerAddr) -> Option<GtidSet> {
    let set = snapshot.last(server).map(|seen| seen.executed.clone());
    set.filter(|set| set.to_string().len() <= Recovery::SET_LEN_MAX)
}

/// Returns a server's `server_uuid`: from its own probe, or else from its replicas if they all agree.
pub(super) fn uuid_of(snapshot: &Snapshot, server: &ServerAddr) -> Option<String> {
    let own = snapshot.last(server).map(|seen| seen.identity.uuid.clone());
    let told = || {
        let replicas = snapshot.replicas_of(server).into_iter().filter_map(|(_, state)| state.last.as_ref());
        let channels = replicas.flat_map(|seen| &seen.channels);
        let of = channels.filter(|channel| snapshot.source_of(channel) == Some(server));
        let mut uuids: Vec<_> = of.filter_map(|channel| channel.source_uuid.as_ref()).collect();
        uuids.dedup();
        match uuids[..] {
            [only] => Some(only.clone()),
            _ => None,
        }
    };
    own.or_else(told)
}

/// In-memory state of a recovery whose old primary may be alive.
#[derive(Debug, Clone)]
pub(super) struct Force {
    /// The old primary is presumed dead, or it does not respond and the record states that it was fenced.
    pub(super) dead: bool,
    /// Probe of the old primary from before this executor changed anything on it.
    pub(super) before: Option<Observation>,
    /// Probe of the old primary from after this executor blocked its writes or fenced it.
    pub(super) after: Option<Observation>,
    /// Time of the probe that confirmed the latest fence or write block.
    pub(super) fenced_at: Option<Mono>,
    /// This recovery may have made the old primary read-only or fenced it.
    pub(super) touched: bool,
    /// The recovery was resumed, so a previous executor may have made the old primary read-only or fenced it.
    pub(super) resumed: bool,
    /// Takeover time of an asynchronous switchover whose old primary is writable. Its writes were never blocked, or the
    /// block was undone. A probe started after this time shows whether another server was promoted.
    pub(super) given_back: Option<Mono>,
    /// Commits on the old primary hang, so statements that would wait for them are skipped.
    pub(super) hangs: bool,
    pub(super) hand_over: HandOver,
    /// Time at which the switchover started to block writes.
    pub(super) blocked_since: Option<Mono>,
    /// Time at which the replicas stopped receiving from the old primary. It is persisted as `timings.fenced` only with
    /// the epoch write, the point of no return. Until then the old primary may have to be made writable again while the
    /// record cannot be updated.
    pub(super) left_at: Option<u64>,
    /// Error of the last action on the old primary, or another reason to abort the switchover.
    pub(super) error: Option<String>,
}

/// Progress of stopping writes on a live old primary and sending its last transactions to the replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HandOver {
    /// Finished, or not needed.
    Over,
    /// The old primary is still writable while the candidate catches up and its promotion lock is taken.
    Prepares,
    /// The statement that blocks writes was sent.
    Asked,
    /// Waiting, since the given time, for the replicas to receive this GTID set.
    Sends(GtidSet, Mono),
}

impl Force {
    /// Returns the initial state, or `None` if the cause is a dead primary. `seen` is the latest probe of the old
    /// primary, and `answers` is whether it currently responds.
    pub(super) fn of(record: &Recovery, seen: Option<&Observation>, answers: bool) -> Option<Self> {
        record.cause.spares_the_living().then(|| Self {
            dead: record.stored().closed && !answers,
            before: seen.cloned(),
            after: None,
            fenced_at: None,
            touched: false,
            resumed: false,
            given_back: None,
            hangs: false,
            hand_over: HandOver::Over,
            blocked_since: None,
            left_at: None,
            error: None,
        })
    }

    /// Checks whether the old primary may still accept writes because the write block is not confirmed yet.
    pub(super) fn still_serves(&self) -> bool {
        matches!(self.hand_over, HandOver::Prepares | HandOver::Asked)
    }
}

/// State of making the old primary writable again, after an aborted recovery fenced it or after it came back read-only.
#[derive(Debug, Clone)]
pub(super) struct Reopen {
    /// Phase in which the recovery ends afterward.
    pub(super) phase: Phase,
    pub(super) step: Step,
    /// Probe returned by the last action on the old primary.
    pub(super) seen: Option<Observation>,
    pub(super) error: Option<String>,
    /// Time since which the old primary has not responded.
    pub(super) silent_since: Option<Mono>,
    /// The old primary has failed in the meantime.
    pub(super) gone: bool,
    /// The epoch write was sent, and may be waiting for a semi-sync ACK.
    pub(super) told: bool,
    /// Actions that succeeded, as (replica, action name). Each needs to run only once.
    pub(super) done: BTreeSet<(ServerAddr, &'static str)>,
}

/// Next step in making the old primary writable again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Turn `offline_mode` off so that replicas and administrators can connect. The server stays read-only.
    Open,
    Claim,
    SemiSync,
    Epoch,
    Unfence,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::{Cluster, addr, uuid};

    #[test]
    fn uuid_of_an_unprobed_primary_comes_from_its_replicas() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        let of = |cluster: &Cluster| uuid_of(&cluster.snapshot, &addr("p"));
        assert_eq!(of(&cluster), Some(uuid(1)));
        cluster.snapshot.servers.get_mut(&addr("p")).unwrap().last = None;
        assert_eq!(of(&cluster), Some(uuid(1)), "its replicas name it");
        let replica = cluster.snapshot.servers.get_mut(&addr("r2")).unwrap();
        replica.last.as_mut().unwrap().channels[0].source_uuid = Some(uuid(9));
        assert_eq!(of(&cluster), None, "they do not agree");
    }
}
