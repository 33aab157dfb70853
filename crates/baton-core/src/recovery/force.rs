//! What a recovery of a primary that may live knows besides its record: a person forces it, or its commits hang.

use std::collections::BTreeSet;

use super::{Phase, Recovery};
use crate::{gtid::GtidSet, id::ServerAddr, observation::Observation, snapshot::Snapshot, time::Mono};

/// What a server was last seen to have, if it can be written down.
pub(super) fn set_of(snapshot: &Snapshot, server: &ServerAddr) -> Option<GtidSet> {
    let set = snapshot.last(server).map(|seen| seen.executed.clone());
    set.filter(|set| set.to_string().len() <= Recovery::SET_LEN_MAX)
}

/// `server_uuid` of a server: its own word, or the one of all that replicate from it.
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

/// What a forced recovery knows besides.
#[derive(Debug, Clone)]
pub(super) struct Force {
    /// The old primary was dead when this began, or was fenced before this executor took over.
    pub(super) dead: bool,
    /// What was seen of the old primary before anything was done to it.
    pub(super) before: Option<Observation>,
    /// What was seen of it after this took it out of service.
    pub(super) after: Option<Observation>,
    /// When the newest fence of it was seen to hold.
    pub(super) fenced_at: Option<Mono>,
    /// Something was done to the old primary that keeps it from serving.
    pub(super) touched: bool,
    /// Somebody else executed this before, who may have done that.
    pub(super) resumed: bool,
    /// Since when nobody else executes it, where the old primary accepts writes all the same: it was given back, or never
    /// closed, and a look from then on tells whether anybody was promoted.
    pub(super) given_back: Option<Mono>,
    /// Its commits hang: it is asked for nothing that would wait for them.
    pub(super) hangs: bool,
    pub(super) hand_over: HandOver,
    /// Since when nobody can write, because a healthy one hands over.
    pub(super) blocked_since: Option<Mono>,
    /// When its replicas had left it. It is written down when there is no way back: before that it may be opened again, though
    /// nothing can be written any more.
    pub(super) left_at: Option<u64>,
    /// Why the old primary could not be fenced.
    pub(super) error: Option<String>,
}

/// How far an old primary that answers has handed over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum HandOver {
    /// There is nothing to hand over, or it is done.
    Over,
    /// It serves, while the server that is to be promoted is claimed.
    Prepares,
    /// It is asked to take no more writes.
    Asked,
    /// Its transactions are on their way to the replicas since then.
    Sends(GtidSet, Mono),
}

impl Force {
    /// `seen`: the newest look at the old primary; `answers`: it answers now.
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

    /// Whether a healthy primary may still accept writes.
    pub(super) fn still_serves(&self) -> bool {
        matches!(self.hand_over, HandOver::Prepares | HandOver::Asked)
    }
}

/// The opening of a primary that refuses writes, because it was fenced in vain or came back so.
#[derive(Debug, Clone)]
pub(super) struct Reopen {
    /// How the recovery ends after it.
    pub(super) phase: Phase,
    pub(super) step: Step,
    /// What the newest action on it showed.
    pub(super) seen: Option<Observation>,
    pub(super) error: Option<String>,
    /// Since when it has answered nothing.
    pub(super) silent_since: Option<Mono>,
    /// It died meanwhile.
    pub(super) gone: bool,
    /// Its epoch was said there, and may wait to be acknowledged.
    pub(super) told: bool,
    /// What was done on a replica, by name: once is enough.
    pub(super) done: BTreeSet<(ServerAddr, &'static str)>,
}

/// What is to be done next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Replicas and administrators are let in; writes are not.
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
    fn a_primary_that_was_never_seen_is_known_by_its_replicas() {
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
