//! Reduces the failover engine's view of the servers to what the instance planner needs. Performs no IO.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use crate::{
    core::{
        failover::candidate,
        instances::state::{Engine, Errant, Primary, Server},
        model::{
            gtid::GtidSet,
            id::ServerAddr,
            observation::{Channel, Observation, Receiver},
            policy::PromotionRule,
            snapshot::ServerState,
            time::Mono,
        },
    },
    engine::cluster_state::ClusterState,
    v1alpha1::mysql_cluster::{AcknowledgedStatus, QuarantineStatus, RebuildState},
};

/// Lag up to which a replica counts as caught up, in seconds.
const LAG_S: u64 = 5;
/// Minimum age of the primary's `gtid_executed` that a replica must have received to count as caught up, in
/// milliseconds. It exceeds the probe interval.
const MARK_AGE_MS: u64 = 1500;
/// Errors of a receiver thread whose source cannot send the binary logs that the replica needs.
const FATAL_FROM_SOURCE: [u32; 2] = [1236, 13114];

/// Recent samples of the primary's `gtid_executed`, for measuring lag. `Seconds_Behind_Source` is not enough, because
/// it can be 0 while the receiver thread is far behind.
#[derive(Debug, Default)]
pub(crate) struct Marks(VecDeque<(Mono, GtidSet)>);

impl Marks {
    /// Samples the primary's `gtid_executed`. Returns the previous sample, or an empty set if there is none.
    fn advance(&mut self, primary: &Observation) -> GtidSet {
        self.0.retain(|(_, set)| primary.executed.contains(set));
        if self.0.back().is_none_or(|(at, _)| primary.at.since_ms(*at) >= MARK_AGE_MS) {
            self.0.push_back((primary.at, primary.executed.clone()));
        }
        if self.0.len() > 2 {
            self.0.pop_front();
        }
        self.0.front().filter(|_| self.0.len() == 2).map(|(_, set)| set.clone()).unwrap_or_default()
    }
}

/// Checks whether a recovery runs or is unfinished.
pub(super) fn is_recovering(engine: &ClusterState) -> bool {
    engine.history.unfinished.is_some() || engine.view.as_ref().is_some_and(|view| view.recovering.is_some())
}

/// The engine's state at one moment.
pub(crate) struct EngineView {
    pub(crate) state: Arc<ClusterState>,
    mark: GtidSet,
}

impl EngineView {
    pub(crate) fn new(state: Arc<ClusterState>, marks: &mut Marks) -> Self {
        let view = Self { state, mark: GtidSet::default() };
        Self { mark: view.primary().map(|(_, seen)| marks.advance(seen)).unwrap_or_default(), ..view }
    }

    /// Returns the primary, if it responds.
    pub(crate) fn primary(&self) -> Option<(&ServerAddr, &Observation)> {
        let addr = self.state.snapshot.primary.as_ref()?;
        Some((addr, self.state.snapshot.servers.get(addr)?.answering()?))
    }

    pub(crate) fn is_recovering(&self) -> bool {
        is_recovering(&self.state)
    }

    /// Returns the primary, the running recoveries and the clone donors. The servers in `terminating` are about to shut
    /// down, so they count neither as semi-sync replicas nor as donor replicas.
    pub(crate) fn engine(&self, terminating: &BTreeSet<&ServerAddr>, quarantined: &[QuarantineStatus]) -> Engine {
        let servers = self.state.snapshot.servers.iter().filter(|(addr, _)| !terminating.contains(addr));
        let responding: Vec<_> = servers.filter_map(|(addr, state)| Some((addr, state.answering()?))).collect();
        let primary = self.primary().map(|(_, seen)| Primary {
            version: seen.identity.version,
            writable: seen.settings.writable(),
            wait_count: seen
                .semi_sync
                .source
                .as_ref()
                .filter(|source| source.enabled)
                .map_or(0, |it| it.wait_count as usize),
            acking: responding.iter().filter(|(_, seen)| self.sends_acks(seen)).count(),
            may_run_alone: self.state.policy.may_run_alone(),
        });
        let usable = |(addr, seen): &&(&ServerAddr, &Observation)| {
            let whole = self.channel(seen).is_some_and(|channel| !channel.filtered) && !seen.is_multi_source();
            whole
                && self.is_caught_up(seen)
                && !self.is_quarantined(addr)
                && self.state.view.as_ref().is_none_or(|view| !view.unjudged.contains(*addr))
                && self.state.policy.exclusion_reason(addr).is_none()
        };
        let rebuilds = quarantined.iter().filter_map(|entry| entry.rebuild.as_ref());
        let running = Vec::from_iter(rebuilds.filter(|rebuild| rebuild.state == RebuildState::Running));
        // A donor serves one clone at a time.
        let is_free = |addr: &ServerAddr| running.iter().all(|rebuild| rebuild.donor != Some(addr.to_string()));
        let donors = responding.iter().filter(usable).copied().chain(self.primary()).filter(|(addr, _)| is_free(addr));
        Engine {
            primary,
            recovering: self.is_recovering(),
            rebuilding: !running.is_empty(),
            donors: donors.map(|(addr, seen)| (addr.clone(), seen.identity.version)).collect(),
        }
    }

    /// Returns the server of the instance that has this `server_id` and whose pod is at `addr`.
    pub(super) fn server(
        &self,
        server_id: u32,
        addr: Option<&ServerAddr>,
        quarantined: &[QuarantineStatus],
    ) -> Option<Server> {
        let (snapshot, policy) = (&self.state.snapshot, &self.state.policy);
        // The engine knows a primary by its old address until its new pod responds.
        let last_primary = snapshot.primary.as_ref().and_then(|addr| snapshot.last(addr));
        let primary = last_primary
            .map_or(addr.is_some() && addr == snapshot.primary.as_ref(), |seen| seen.identity.server_id == server_id);
        let Some((addr, state)) =
            addr.filter(|addr| policy.is_instance(addr)).and_then(|addr| snapshot.servers.get_key_value(addr))
        else {
            return primary.then(|| Server { primary, ..Server::default() });
        };
        let seen = state.answering().filter(|seen| seen.identity.server_id == server_id);
        let facts = candidate::facts_of(addr, seen, policy);
        let rule = seen.map(|seen| candidate::rule_of(addr, seen, policy)).or(facts.promotion);
        Some(Server {
            primary,
            responds: seen.is_some(),
            caught_up: seen.is_some_and(|seen| self.is_caught_up(seen)),
            acks: seen.is_some_and(|seen| self.sends_acks(seen)),
            listed: policy.semi_sync.is_some() && snapshot.ledger.ackers().contains(addr),
            promotable: rule != Some(PromotionRule::MustNot),
            redundant: seen.is_some_and(|seen| self.is_redundant(state, seen)),
            errant: self.errant(addr, quarantined),
            replication_error: seen.filter(|_| !primary).and_then(|seen| self.replication_error(seen)),
            stale: seen.is_some_and(|seen| !primary && self.is_stale(seen)),
            recovered: seen.is_some_and(|seen| self.has_recovered(state, seen, primary)),
            maintenance: policy.maintenance.contains(addr),
            zone: facts.zone,
        })
    }

    /// Returns a replica's channel if it is connected to the primary.
    fn channel<'a>(&self, seen: &'a Observation) -> Option<&'a Channel> {
        let snapshot = &self.state.snapshot;
        let direct =
            |channel: &&Channel| snapshot.primary.is_some() && snapshot.source_of(channel) == snapshot.primary.as_ref();
        seen.channels.first().filter(direct).filter(|channel| channel.receiver == Receiver::Running)
    }

    fn sends_acks(&self, seen: &Observation) -> bool {
        seen.semi_sync.replica_active && self.channel(seen).is_some()
    }

    fn is_caught_up(&self, seen: &Observation) -> bool {
        let applies =
            |channel: &Channel| channel.applier_running && channel.seconds_behind.is_some_and(|lag| lag <= LAG_S);
        self.channel(seen).is_some_and(applies) && seen.total().contains(&self.mark) && !self.is_stale(seen)
    }

    /// Checks whether a replica lacks transactions in the primary's `gtid_purged`. The replica may still be connected,
    /// because the primary checks for such transactions only when a replica connects.
    fn is_stale(&self, seen: &Observation) -> bool {
        self.primary().is_some_and(|(_, primary)| !seen.total().contains(&primary.purged))
    }

    /// Checks whether a replica's `gtid_executed` was reset: it is empty, or starts later than the primary's.
    fn was_reset(&self, seen: &Observation) -> bool {
        let first = |set: &GtidSet, source: &str| set.runs().find(|run| run.0 == source).map(|run| run.1);
        self.primary().is_some_and(|(_, primary)| {
            let later = |(source, ..): (&str, u64, u64)| {
                first(&primary.executed, source).is_some_and(|start| first(&seen.executed, source) > Some(start))
            };
            seen.executed.is_empty() && !primary.executed.is_empty() || seen.executed.runs().any(later)
        })
    }

    fn is_redundant(&self, state: &ServerState, seen: &Observation) -> bool {
        // A replica can receive a transaction with the primary's UUID before it is in the primary's `gtid_executed`.
        let covered = |(_, primary): (_, &Observation)| {
            primary.not_originated(&seen.total().subtract(&primary.executed)).is_empty()
        };
        seen.settings.super_read_only && state.errant_since.is_some() && self.primary().is_some_and(covered)
    }

    /// Checks whether a server that may have lost part of its relay log is complete again: it is the writable primary,
    /// or a replica that has caught up.
    fn has_recovered(&self, state: &ServerState, seen: &Observation, primary: bool) -> bool {
        let whole = if primary { seen.settings.writable() } else { state.forgot.is_none() && self.is_caught_up(seen) };
        seen.setup.relay_log_in_doubt && whole
    }

    fn is_quarantined(&self, addr: &ServerAddr) -> bool {
        self.state.view.iter().flat_map(|view| &view.quarantined).any(|entry| entry.server == *addr)
    }

    fn errant(&self, addr: &ServerAddr, quarantined: &[QuarantineStatus]) -> Option<Errant> {
        let entry = quarantined.iter().find(|entry| entry.address == addr.to_string());
        let unconfirmed =
            entry.is_none_or(|it| it.acknowledged == AcknowledgedStatus::Impossible && it.record.is_some());
        match entry.and_then(|entry| entry.rebuild.as_ref()) {
            Some(rebuild) if rebuild.state == RebuildState::Running => Some(Errant::Rebuilding),
            Some(rebuild) if rebuild.began.is_some() => Some(Errant::Kept),
            _ if !self.is_quarantined(addr) => None,
            Some(rebuild) if rebuild.state == RebuildState::Failed => Some(Errant::Kept),
            _ if unconfirmed && self.state.policy.failover.rebuild => Some(Errant::Rebuildable),
            _ => Some(Errant::Kept),
        }
    }

    fn replication_error(&self, seen: &Observation) -> Option<String> {
        let channel = seen.channels.first();
        let applier = channel.filter(|it| !it.applier_running).and_then(|channel| channel.applier_error.as_ref());
        let receiver = channel.filter(|it| it.receiver == Receiver::Stopped).and_then(|it| it.receiver_error.as_ref());
        match (applier, receiver.filter(|error| FATAL_FROM_SOURCE.contains(&error.code))) {
            (Some(error), _) => {
                Some(format!("the applier thread stopped with error {}; see SHOW REPLICA STATUS", error.code))
            }
            _ if self.is_stale(seen) => Some(
                "the replica lacks transactions that are not in the primary's binary logs (gtid_purged)".to_owned(),
            ),
            _ if self.was_reset(seen) => Some("the replica's binary logs and GTIDs were reset".to_owned()),
            (_, Some(error)) => {
                Some(format!("the receiver thread stopped with error {}; see SHOW REPLICA STATUS", error.code))
            }
            (None, None) => None,
        }
    }
}
