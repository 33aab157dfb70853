//! Source tests as evidence about a silent primary, for replicas whose heartbeats would take longer (design.md,
//! "Deciding", 2).
//!
//! A restart of the receiver gives the same evidence. But MySQL needs two seconds to stop a receiver that is connecting,
//! and the failover would have to wait for that.

use super::{
    Analysis, Code,
    witness::{HEARTBEAT_MS_MAX, Suspect, Verdict},
};
use crate::{
    model::{
        action::{Action, PlannedAction},
        id::ServerAddr,
        observation::{Channel, FailureKind, Observation, Receiver},
        policy::{Detection, Mode, Policy},
        snapshot::{ServerState, Snapshot},
        time::Mono,
    },
    rules::{Rule, holds},
};

/// Time for which a replica must have received nothing before it starts a test, in milliseconds. Under a write load, a
/// running primary shows itself sooner.
const QUIET_MS: u64 = 30;

/// Returns the source tests to start because the primary does not respond.
pub fn source_tests(snapshot: &Snapshot, policy: &Policy, analyses: &[Analysis]) -> Vec<PlannedAction> {
    let Some((primary, since)) = undecided_primary(snapshot, policy, analyses) else { return Vec::new() };
    if uses_semi_sync(snapshot, policy) && holds(Rule::NoTestWithAcks) {
        return Vec::new();
    }
    let replicas = snapshot.replicas_of(primary);
    let in_contact = |state: &ServerState, channel: &Channel| {
        state.hearing.get(&channel.name).is_some_and(|contact| contact.heard_after >= Some(since))
    };
    let mut tests = Vec::new();
    for (addr, state) in replicas {
        let Some(seen) = state.answering() else { continue };
        let Some(channel) = seen.channels.iter().find(|it| snapshot.source_of(it) == Some(primary)) else { continue };
        if in_contact(state, channel) {
            return Vec::new();
        }
        let due = policy.exclusion_reason(addr).is_none()
            && decides(state, channel, &policy.detection)
            && can_start(seen, channel, since);
        tests.extend(channel.source.clone().filter(|_| due).map(|source| PlannedAction {
            server: addr.clone(),
            action: Action::StartSourceTest { source },
            reason: "the primary does not respond to probes; a test connection shows whether the replica reaches it",
        }));
    }
    tests
}

/// Returns the primary and the start of its failure, if its probes time out and Baton would fail it over.
fn undecided_primary<'a>(
    snapshot: &'a Snapshot,
    policy: &Policy,
    analyses: &[Analysis],
) -> Option<(&'a ServerAddr, Mono)> {
    let primary = snapshot.primary.as_ref().filter(|_| policy.failover.mode == Mode::Automatic)?;
    let silent = snapshot.servers.get(primary)?.failure.as_ref()?.kind == FailureKind::Silent;
    let undecided = |analysis: &&Analysis| {
        let code = matches!(analysis.code, Code::UnreachablePrimary | Code::UnreachablePrimaryWithLaggingReplicas);
        code && analysis.server == *primary && !analysis.skipped
    };
    Some((primary, analyses.iter().find(undecided).filter(|_| silent)?.since?))
}

/// Checks whether a server sends ACKs, or may have to. The end of a test would turn that off (M12).
fn uses_semi_sync(snapshot: &Snapshot, policy: &Policy) -> bool {
    let mut probes = snapshot.servers.values().filter_map(|state| state.last.as_ref());
    policy.semi_sync.is_some() || probes.any(|seen| seen.semi_sync.acknowledges())
}

/// Checks whether a test, and not a missed heartbeat, decides for this channel.
///
/// A test also fails if only new connections do, and an idle primary then shows itself only by its next heartbeat. So
/// frequent heartbeats are awaited, unless the primary's writes stopped with the failure and a test ends much sooner.
fn decides(state: &ServerState, channel: &Channel, detection: &Detection) -> bool {
    let busy = state.hearing.get(&channel.name).is_some_and(|contact| contact.busy);
    let frequent = channel.heartbeat_interval_ms.filter(|interval_ms| (1..=HEARTBEAT_MS_MAX).contains(interval_ms));
    frequent.is_none_or(|interval_ms| busy && detection.silence_ms(interval_ms) > detection.answer_ms.saturating_mul(2))
}

fn can_start(seen: &Observation, channel: &Channel, since: Mono) -> bool {
    seen.setup.tests_source
        && seen.setup.source_test.is_none()
        && channel.receiver == Receiver::Running
        && seen.began() >= since.plus_ms(QUIET_MS)
}

/// Returns what the replica's source test shows, or `None` if it has none that counts for this failure.
pub(super) fn verdict(
    suspect: Suspect<'_>,
    state: &ServerState,
    channel: &Channel,
    detection: &Detection,
) -> Option<(Verdict, String)> {
    let (seen, start) = (state.answering()?, state.source_test.filter(|_| decides(state, channel, detection))?);
    let test = seen.setup.source_test.as_ref().filter(|test| test.source == channel.source && !test.answered())?;
    // An older test can hang because of an outage that has ended, including an outage of the replica itself.
    let current = start.after >= suspect.since && state.back_at <= Some(start.after);
    if !current && holds(Rule::CurrentTest) {
        return None;
    }
    // The evidence has no duration, so that the status does not change with every probe.
    if test.failed() || seen.began().since_ms(start.by) >= detection.answer_ms {
        return Some((
            Verdict::Lost,
            "receives nothing from its source, and a test connection to it failed".to_owned(),
        ));
    }
    Some((Verdict::Waiting, "receives nothing from its source, and is testing a new connection to it".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        diagnose::analysis::{analyse, receivers_to_restart},
        model::{
            observation::{SourceTest, ThreadError},
            policy::SemiSync,
        },
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    /// Returns a cluster with MySQL's default heartbeat, whose primary has just stopped responding.
    fn silent_primary() -> Cluster {
        let mut cluster = Cluster::primary_and_replicas(2);
        for name in ["r1", "r2"] {
            cluster.server(name).hears = false;
            let seen = &mut cluster.server(name).observation;
            (seen.setup.tests_source, seen.channels[0].heartbeat_interval_ms) = (true, Some(30_000));
        }
        cluster.look();
        cluster.fail("p", FailureKind::Silent);
        probe_after(&mut cluster, 500);
        probe_after(&mut cluster, 50);
        cluster
    }

    fn probe_after(cluster: &mut Cluster, ms: u64) {
        cluster.advance(ms);
        cluster.look();
    }

    fn show_test(cluster: &mut Cluster, name: &str, error: Option<u32>) {
        let receiver = if error.is_some() { Receiver::Stopped } else { Receiver::Connecting };
        let error = error.map(|code| ThreadError { code, message: String::new() });
        cluster.server(name).observation.setup.source_test =
            Some(SourceTest { source: Some(addr("p")), receiver, error });
        probe_after(cluster, 1);
    }

    fn tested(cluster: &Cluster, policy: &Policy) -> Vec<ServerAddr> {
        let planned = source_tests(&cluster.snapshot, policy, &analyse(&cluster.snapshot, policy));
        planned.into_iter().map(|planned| planned.server).collect()
    }

    fn fails_over(cluster: &Cluster) -> bool {
        analyse(&cluster.snapshot, &policy()).iter().any(Analysis::calls_for_failover)
    }

    #[test]
    fn hanging_tests_on_all_replicas_prove_the_failure() {
        let (mut cluster, answer_ms) = (silent_primary(), policy().detection.answer_ms);
        assert_eq!(tested(&cluster, &policy()), [addr("r1"), addr("r2")]);
        show_test(&mut cluster, "r1", None);
        probe_after(&mut cluster, answer_ms + 10);
        assert!(!fails_over(&cluster), "r2 may still reach the primary");
        assert_eq!(tested(&cluster, &policy()), [addr("r2")]);
        show_test(&mut cluster, "r2", None);
        probe_after(&mut cluster, answer_ms - 50);
        assert!(!fails_over(&cluster), "the test of r2 has not timed out");
        assert_eq!(receivers_to_restart(&cluster.snapshot, &policy(), &analyse(&cluster.snapshot, &policy())), []);
        probe_after(&mut cluster, 60);
        assert!(fails_over(&cluster));
    }

    /// Returns the time from the first failed probe to the failover, in milliseconds. Each planned test hangs.
    fn detection_ms(heartbeat_ms: u64, writes: bool) -> u64 {
        let mut cluster = Cluster::primary_and_replicas(2);
        for last in [100, 110, 120] {
            let set = transactions(1, if writes { last } else { 100 });
            cluster.server("p").observation.executed = set.clone();
            for name in ["r1", "r2"] {
                cluster.server(name).hears = !writes;
                let seen = &mut cluster.server(name).observation;
                (seen.setup.tests_source, seen.channels[0].heartbeat_interval_ms) = (true, Some(heartbeat_ms));
                seen.channels[0].received = set.clone();
            }
            if last == 120 {
                cluster.fail("p", FailureKind::Silent);
            }
            probe_after(&mut cluster, 1000);
        }
        ["r1", "r2"].into_iter().for_each(|name| cluster.server(name).hears = false);
        let since = cluster.snapshot.at;
        while !fails_over(&cluster) && cluster.snapshot.at.since_ms(since) < 5000 {
            for server in tested(&cluster, &policy()) {
                let test = SourceTest { source: Some(addr("p")), receiver: Receiver::Connecting, error: None };
                cluster.server(server.host()).observation.setup.source_test = Some(test);
            }
            cluster.look();
        }
        cluster.snapshot.at.since_ms(since)
    }

    #[test]
    fn heartbeat_of_one_second_is_awaited_only_if_the_primary_was_idle() {
        let by_test = detection_ms(30_000, true);
        assert!(by_test < 700, "{by_test} ms");
        assert_eq!(detection_ms(1000, true), by_test);
        assert!((1650..1800).contains(&detection_ms(1000, false)), "{} ms", detection_ms(1000, false));
    }

    #[test]
    fn rejected_login_prevents_the_failover_even_after_the_test_is_removed() {
        let mut cluster = silent_primary();
        show_test(&mut cluster, "r1", Some(2003));
        show_test(&mut cluster, "r2", Some(1045));
        probe_after(&mut cluster, 2000);
        assert!(!fails_over(&cluster));
        cluster.server("r2").observation.setup.source_test = None;
        probe_after(&mut cluster, 2000);
        assert!(!fails_over(&cluster));
        assert_eq!(tested(&cluster, &policy()), []);
    }

    #[test]
    fn no_test_starts_where_it_is_not_needed_or_not_wanted() {
        let after = |change: fn(&mut Cluster, &mut Policy)| {
            let (mut cluster, mut policy) = (silent_primary(), policy());
            change(&mut cluster, &mut policy);
            probe_after(&mut cluster, 20);
            tested(&cluster, &policy)
        };
        assert_eq!(after(|cluster, _| cluster.server("r2").observation.channels[0].heartbeats += 1), []);
        assert_eq!(after(|_, policy| policy.failover.mode = Mode::DetectOnly), []);
        assert_eq!(after(|cluster, _| cluster.server("r2").observation.semi_sync.replica_active = true), []);
        assert_eq!(after(|_, policy| policy.semi_sync = Some(SemiSync { acks: 1, zones: 1, lowers: false })), []);
        assert_eq!(after(|_, policy| assert!(policy.maintenance.insert(addr("p")))), []);
        assert_eq!(after(|_, policy| assert!(policy.maintenance.insert(addr("r1")))), [addr("r2")]);
        assert_eq!(after(|cluster, _| cluster.server("r1").observation.setup.tests_source = false), [addr("r2")]);
        let frequent = |cluster: &mut Cluster, _: &mut Policy| {
            cluster.server("r1").observation.channels[0].heartbeat_interval_ms = Some(10_000);
        };
        assert_eq!(after(frequent), [addr("r2")]);
    }
}
