//! Chooses the replicas that serve reads. Hysteresis keeps a replica from flapping when its lag is near the limit or
//! when it misses one probe.

use std::{collections::BTreeSet, time::Duration};

use crate::model::{
    id::ServerAddr,
    observation::{Channel, FailureKind, Observation, Receiver},
    policy::{InstanceRole, Policy},
    quarantine::Quarantined,
    snapshot::{Reach, ServerState, Snapshot},
    topology::{Role, Topology},
};

/// Fraction of the lag limit that a replica's lag must fall to before the replica serves reads again.
const READMIT_SHARE: f64 = 0.5;
/// Time for which an unresponsive replica stays among the read replicas, in milliseconds. A replica that refuses
/// connections is removed at once.
const SILENT_MS: u64 = 3000;

/// The inputs for choosing read replicas.
#[derive(Debug, Clone, Copy)]
pub struct ReaderInputs<'a> {
    /// The latest probe results.
    pub snapshot: &'a Snapshot,
    /// The replication topology.
    pub topology: &'a Topology,
    /// The cluster's validated spec.
    pub policy: &'a Policy,
    /// Servers with errant transactions.
    pub quarantined: &'a [Quarantined],
    /// Whether a recovery is running. It stops receivers, so replicas cannot report their lag.
    pub moving: bool,
}

impl ReaderInputs<'_> {
    fn excluded(&self, addr: &ServerAddr) -> bool {
        let replica = matches!(self.topology.role_of(addr), Role::Replica | Role::IntermediatePrimary);
        let quarantined_server = self.quarantined.iter().any(|one| one.server == *addr);
        let role = self.policy.servers.get(addr).and_then(|facts| facts.instance);
        !replica
            || quarantined_server
            || role == Some(InstanceRole::JoiningOrLeaving)
            || self.policy.maintenance.contains(addr)
            || self.policy.rebuilding.contains(addr)
    }

    fn replicas(&self) -> impl Iterator<Item = (&ServerAddr, &ServerState)> {
        self.snapshot.servers.iter().filter(|(addr, _)| !self.excluded(addr))
    }

    fn answering(&self, addr: &ServerAddr) -> Option<&Observation> {
        self.snapshot.answering(addr)
    }

    fn primary_responds(&self) -> bool {
        self.snapshot.primary.as_ref().is_some_and(|addr| self.answering(addr).is_some())
    }

    /// Returns whether replicas can be expected to report their lag: no recovery is running, and the primary is alive,
    /// even if it rejects Baton.
    fn reports_lag(&self) -> bool {
        let primary = self.snapshot.primary.as_ref().and_then(|addr| self.snapshot.servers.get(addr));
        let rejects = primary.and_then(|state| state.failure.as_ref()).is_some_and(|failure| failure.kind.alive());
        !self.moving && (self.primary_responds() || rejects)
    }

    /// Returns a replica and the responding servers between it and the primary. A replica reports no lag behind a
    /// source that is itself stopped, late or delayed.
    fn chain<'a>(&'a self, seen: &'a Observation) -> impl Iterator<Item = &'a Observation> {
        let source = |below: &&'a Observation| {
            let (source, primary) =
                (self.snapshot.source_of(below.channels.first()?)?, self.snapshot.primary.as_ref()?);
            self.answering(source).filter(|_| source != primary)
        };
        std::iter::successors(Some(seen), source).take(self.snapshot.servers.len())
    }
}

/// Returns the replicas that clients may read from.
///
/// `before` is the previous result. It is kept if no server that could serve reads responds, because clients may still
/// reach servers that Baton cannot. Returns `None` if there is no previous result and either some server has not been
/// probed yet or no such server responds.
pub fn readers(inputs: &ReaderInputs<'_>, before: Option<&BTreeSet<ServerAddr>>) -> Option<BTreeSet<ServerAddr>> {
    let reading = &inputs.policy.reading;
    let primary_can_serve = reading.uses_primary && inputs.primary_responds();
    if !primary_can_serve && !inputs.replicas().any(|(_, state)| state.answering().is_some()) {
        return before.map(|before| before.iter().filter(|addr| !inputs.excluded(addr)).cloned().collect());
    }
    if before.is_none() && inputs.snapshot.servers.values().any(|state| state.reach() == Reach::Unknown) {
        return None;
    }
    let mut found = BTreeSet::new();
    let mut late = Vec::new();
    for (addr, state) in inputs.replicas() {
        let was = before.is_some_and(|before| before.contains(addr));
        let Some(seen) = present(inputs, state, was) else { continue };
        // Never read from a delayed replica.
        if inputs.chain(seen).flat_map(|it| &it.channels).any(|channel| channel.delay_s > 0) {
            continue;
        }
        let observed_s = Duration::from_millis(state.lag.ms()).as_secs_f64();
        let lag = inputs.chain(seen).try_fold(observed_s, |worst, it| Some(lag_s(it)?.max(worst)));
        match (lag, reading.max_lag_s) {
            (Some(lag), Some(most)) if lag > if was { most } else { most * READMIT_SHARE } => {
                late.push((!was, lag, addr))
            }
            (Some(_), _) => drop(found.insert(addr.clone())),
            (None, _) if was && !inputs.reports_lag() => drop(found.insert(addr.clone())),
            (None, _) => late.push((!was, f64::INFINITY, addr)),
        }
    }
    late.sort_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
    let missing = reading.min.saturating_sub(found.len());
    found.extend(late.into_iter().take(missing).map(|(.., addr)| addr.clone()));
    if found.is_empty() && reading.min > 0 {
        // A replica that is slow to respond serves more reads than none.
        let is_silent =
            |state: &ServerState| matches!(state.reach(), Reach::Failing(it) if it.kind == FailureKind::Silent);
        let kept =
            inputs.replicas().filter(|(addr, state)| before.is_some_and(|it| it.contains(*addr)) && is_silent(state));
        found.extend(kept.map(|(addr, _)| addr.clone()));
    }
    Some(found)
}

/// Returns the last observation of a server that clients can probably reach. `was` is whether the server currently
/// serves reads.
fn present<'a>(inputs: &ReaderInputs<'_>, state: &'a ServerState, was: bool) -> Option<&'a Observation> {
    let seen = match state.reach() {
        Reach::Answering(seen) => Some(seen),
        Reach::Failing(failure) if failure.kind != FailureKind::Refused && was => {
            let failing_ms = inputs.snapshot.at.since_ms(state.failing_since.unwrap_or(failure.at));
            // A replica that only rejects Baton may have stopped since, and then lags by as much.
            let reading = &inputs.policy.reading;
            let limit = reading.max_lag_s.filter(|_| reading.min == 0);
            let may_be_late = limit.is_some_and(|limit| Duration::from_millis(failing_ms).as_secs_f64() > limit);
            state.last.as_ref().filter(|_| failure.kind.alive() && !may_be_late || failing_ms < SILENT_MS)
        }
        _ => None,
    };
    seen.filter(|seen| !seen.settings.offline_mode)
}

/// Returns a replica's lag in seconds: the result of `promotion.lagQuery` if there is one, otherwise
/// `Seconds_Behind_Source`. Returns `None` if the server reports no lag, for example because replication is stopped.
#[expect(clippy::cast_precision_loss, reason = "any real lag is far below 2^53 s")]
fn lag_s(seen: &Observation) -> Option<f64> {
    // MySQL also reports a lag without a receiver, while the applier works through the relay log.
    let of = |channel: &Channel| channel.seconds_behind.filter(|_| channel.receiver != Receiver::Stopped);
    let reported = seen.channels.iter().map(|channel| of(channel).map(|lag| lag as f64));
    let replicates = reported.collect::<Option<Vec<_>>>().filter(|reported| !reported.is_empty());
    let worst = replicates.map(|reported| reported.into_iter().fold(0.0, f64::max));
    worst.map(|worst| seen.facts.lag_s.unwrap_or(worst))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::{policy::Reading, quarantine::Acknowledged},
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    /// Returns the names of the read replicas, given the previous set `before`.
    fn read(cluster: &mut Cluster, policy: &Policy, before: &[&str]) -> Vec<String> {
        let snapshot = cluster.look();
        let (before, topology) = (before.iter().map(|name| addr(name)).collect(), Topology::of(&snapshot));
        let inputs = ReaderInputs { snapshot: &snapshot, topology: &topology, policy, quarantined: &[], moving: false };
        let found = readers(&inputs, Some(&before)).unwrap();
        found.iter().map(|addr| addr.host().to_owned()).collect()
    }

    fn policy_with(max_lag_s: Option<f64>, min: usize) -> Policy {
        Policy { reading: Reading { max_lag_s, min, uses_primary: false }, ..policy() }
    }

    fn lag(cluster: &mut Cluster, name: &str, lag: Option<u64>) {
        cluster.server(name).observation.channels[0].seconds_behind = lag;
    }

    #[test]
    fn replicas_are_read_from_and_the_primary_is_not() {
        let mut cluster = Cluster::primary_and_replicas(3);
        assert_eq!(read(&mut cluster, &policy_with(None, 1), &[]), ["r1", "r2", "r3"]);
        let mut kept_out = policy_with(None, 1);
        kept_out.maintenance.insert(addr("r2"));
        kept_out.rebuilding.insert(addr("r3"));
        assert_eq!(read(&mut cluster, &kept_out, &["r2", "r3"]), ["r1"]);
    }

    #[test]
    fn replica_near_the_lag_limit_does_not_flap() {
        let mut cluster = Cluster::primary_and_replicas(2);
        let policy = policy_with(Some(10.0), 1);
        for (behind, was, is) in [(10, true, true), (11, true, false), (10, false, false), (5, false, true)] {
            lag(&mut cluster, "r2", Some(behind));
            let before = if was { &["r1", "r2"][..] } else { &["r1"] };
            let found = read(&mut cluster, &policy, before);
            assert_eq!(found.len() == 2, is, "{behind} {was}: {found:?}");
        }
    }

    #[test]
    fn least_lagging_replicas_are_kept_to_meet_the_minimum() {
        let mut cluster = Cluster::primary_and_replicas(3);
        for (name, behind) in [("r1", Some(500)), ("r2", Some(60)), ("r3", None)] {
            lag(&mut cluster, name, behind);
        }
        assert_eq!(read(&mut cluster, &policy_with(Some(10.0), 1), &[]), ["r2"]);
        assert_eq!(read(&mut cluster, &policy_with(Some(10.0), 2), &[]), ["r1", "r2"]);
        assert_eq!(
            read(&mut cluster, &policy_with(Some(10.0), 1), &["r1"]),
            ["r1"],
            "the current read replica is kept"
        );
        assert!(read(&mut cluster, &policy_with(Some(10.0), 0), &["r1"]).is_empty());
    }

    #[test]
    fn replicas_are_read_from_while_the_primary_is_dead() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        cluster.fail("p", FailureKind::Refused);
        lag(&mut cluster, "r1", None);
        lag(&mut cluster, "r2", None);
        assert_eq!(read(&mut cluster, &policy_with(Some(10.0), 1), &["r1", "r2"]), ["r1", "r2"]);
    }

    #[test]
    fn one_timed_out_probe_does_not_remove_a_read_replica() {
        let mut cluster = Cluster::primary_and_replicas(3);
        cluster.look();
        cluster.fail("r1", FailureKind::Silent);
        cluster.fail("r2", FailureKind::Refused);
        let policy = policy_with(None, 1);
        assert_eq!(read(&mut cluster, &policy, &["r1", "r2", "r3"]), ["r1", "r3"], "r2 refuses connections");
        assert_eq!(read(&mut cluster, &policy, &["r3"]), ["r3"], "an excluded replica must respond first");
        cluster.advance(SILENT_MS);
        assert_eq!(read(&mut cluster, &policy, &["r1", "r3"]), ["r3"]);
        cluster.fail("r3", FailureKind::Silent);
        cluster.advance(SILENT_MS);
        assert_eq!(read(&mut cluster, &policy, &["r3"]), ["r3"], "the operator itself may be cut off");
    }

    #[test]
    fn slow_replica_stays_while_the_only_other_one_is_fenced() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        cluster.server("r1").observation.settings.offline_mode = true;
        cluster.fail("r2", FailureKind::Silent);
        cluster.look();
        cluster.advance(SILENT_MS);
        assert_eq!(read(&mut cluster, &policy_with(None, 1), &["r2"]), ["r2"]);
    }

    #[test]
    fn delayed_replica_serves_no_reads() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.server("r2").observation.channels[0].delay_s = 3600;
        for limit in [None, Some(9000.0)] {
            assert_eq!(read(&mut cluster, &policy_with(limit, 2), &[]), ["r1"]);
        }
    }

    #[test]
    fn unknown_lag_during_a_recovery_keeps_the_read_replicas() {
        let mut cluster = Cluster::primary_and_replicas(2);
        lag(&mut cluster, "r1", None);
        lag(&mut cluster, "r2", None);
        let (snapshot, policy, before) = (cluster.look(), policy_with(Some(10.0), 0), [addr("r1"), addr("r2")].into());
        let topology = Topology::of(&snapshot);
        let inputs =
            ReaderInputs { snapshot: &snapshot, topology: &topology, policy: &policy, quarantined: &[], moving: true };
        assert_eq!(readers(&inputs, Some(&before)), Some(before.clone()));
        assert_eq!(readers(&ReaderInputs { moving: false, ..inputs }, Some(&before)), Some(BTreeSet::new()));
    }

    #[test]
    fn quarantined_replica_serves_no_reads_even_below_the_minimum() {
        let (snapshot, policy) = (Cluster::primary_and_replicas(2).look(), policy_with(None, 2));
        let quarantined = &[Quarantined {
            server: addr("r2"),
            version: snapshot.last(&addr("r2")).unwrap().identity.version,
            record: None,
            extra: None,
            acknowledged: Acknowledged::Possible,
            reason: String::new(),
        }];
        let topology = &Topology::of(&snapshot);
        let inputs = ReaderInputs { snapshot: &snapshot, topology, policy: &policy, quarantined, moving: false };
        assert_eq!(readers(&inputs, Some(&[addr("r1"), addr("r2")].into())), Some([addr("r1")].into()));
    }

    /// An operator that has just started must not remove all replicas from the read endpoints.
    #[test]
    fn read_replicas_are_unknown_until_every_server_is_probed() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.server("r2").looked_at = false;
        let (snapshot, policy) = (cluster.look(), policy_with(None, 1));
        let topology = Topology::of(&snapshot);
        let inputs =
            ReaderInputs { snapshot: &snapshot, topology: &topology, policy: &policy, quarantined: &[], moving: false };
        assert_eq!(readers(&inputs, None), None);
        cluster.server("r2").looked_at = true;
        for name in ["r1", "r2"] {
            cluster.fail(name, FailureKind::Credentials);
        }
        let snapshot = cluster.look();
        assert_eq!(
            readers(&ReaderInputs { snapshot: &snapshot, ..inputs }, None),
            None,
            "every replica rejects Baton's login"
        );
    }

    #[test]
    fn last_replica_leaves_by_default_if_it_is_stopped_late_or_dead() {
        let mut cluster = Cluster::primary_and_replicas(1);
        for (behind, stays) in [(Some(60), true), (Some(61), false), (None, false)] {
            lag(&mut cluster, "r1", behind);
            assert_eq!(read(&mut cluster, &policy(), &["r1"]).len(), usize::from(stays), "{behind:?}");
        }
        cluster.fail("r1", FailureKind::Refused);
        assert!(read(&mut cluster, &policy(), &["r1"]).is_empty());
    }

    #[test]
    fn stopped_replica_leaves_while_the_primary_only_rejects_baton() {
        for (kind, stays) in [(FailureKind::Credentials, false), (FailureKind::Silent, true)] {
            let mut cluster = Cluster::primary_and_replicas(1);
            cluster.look();
            cluster.fail("p", kind);
            lag(&mut cluster, "r1", None);
            assert_eq!(read(&mut cluster, &policy(), &["r1"]).len(), usize::from(stays), "{kind:?}");
        }
    }

    #[test]
    fn replica_that_reports_no_lag_leaves_while_it_lacks_old_transactions() {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.look();
        cluster.server("p").observation.executed = transactions(1, 110);
        assert_eq!(read(&mut cluster, &policy(), &["r1"]), ["r1"]);
        cluster.advance(61_000);
        cluster.look();
        assert!(read(&mut cluster, &policy(), &["r1"]).is_empty());
        assert!(crate::report::receiver_errors::suffix(&cluster.snapshot, None).contains("over a minute behind"));
        cluster.server("r1").observation.executed = transactions(1, 110);
        (0..2).for_each(|_| drop(cluster.look()));
        assert_eq!(read(&mut cluster, &policy(), &[]), ["r1"]);
    }

    #[test]
    fn replica_that_only_applies_its_relay_log_serves_no_reads() {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.server("r1").observation.channels[0].receiver = Receiver::Stopped;
        lag(&mut cluster, "r1", Some(3));
        assert!(read(&mut cluster, &policy(), &[]).is_empty());
    }

    #[test]
    fn replica_that_rejects_baton_leaves_after_the_lag_limit() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        cluster.fail("r1", FailureKind::Credentials);
        assert_eq!(read(&mut cluster, &policy(), &["r1", "r2"]), ["r1", "r2"]);
        cluster.advance(61_000);
        assert_eq!(read(&mut cluster, &policy(), &["r1", "r2"]), ["r2"]);
    }

    #[test]
    fn replica_leaves_with_its_stopped_or_late_source() {
        let mut cluster = Cluster::primary_and_replicas(3);
        let uuid = cluster.server("r1").observation.identity.uuid.clone();
        let channel = &mut cluster.server("r2").observation.channels[0];
        (channel.source, channel.source_uuid) = (Some(addr("r1")), Some(uuid));
        let all = ["r1", "r2", "r3"];
        assert_eq!(read(&mut cluster, &policy(), &all), all);
        for behind in [None, Some(61)] {
            lag(&mut cluster, "r1", behind);
            assert_eq!(read(&mut cluster, &policy(), &all), ["r3"], "{behind:?}");
        }
    }
}
