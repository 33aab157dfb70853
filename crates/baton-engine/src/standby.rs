//! Restricts the decision for a cluster that is a standby or is becoming one, so that it makes no server writable.

use crate::{
    decide::{Decision, Next},
    facts::Facts,
    repair_plan::RepairPlan,
};
use baton_core::{
    failover::request::Answer,
    model::{snapshot::Snapshot, standby::Mode},
    report::{
        readiness::Readiness,
        reason::Reason,
        status::{ClusterView, ConditionValue, Writer},
    },
    standby::topology,
};

const STANDBY: &str = ClusterView::STANDBY;
const REFUSAL: &str =
    "the cluster is a standby; Baton moves its head by itself, and `kubectl baton promote` makes it writable";

/// Replaces the actions of a decision, and the parts of its view that assume a writable primary.
pub(crate) fn restrict(mut decision: Decision, snapshot: &Snapshot, facts: &Facts<'_>) -> Decision {
    let policy = &facts.desired.policy;
    // A recovery that began before the demotion runs to its end. Its primary is fenced afterward.
    let recovers = facts.recovering.is_some() || facts.history.unfinished.is_some();
    if recovers || matches!(decision.next, Next::Failover(_)) {
        return decision;
    }
    let duties = topology::due(snapshot, policy);
    decision.is_steady = duties.is_empty() && facts.request.is_none();
    decision.next = match facts.request {
        Some(_) if duties.is_empty() => Next::Answer(Answer::Refuse(REFUSAL.to_owned())),
        _ => Next::Duties(duties),
    };
    (decision.postponed_checks, decision.repair_plan) = (None, RepairPlan::default());
    // The proof that a demoted primary has every commit relies on its semi-sync membership.
    decision.erases &= policy.instances.standby == Some(Mode::Demoting);
    decision.record.take_if(|_| policy.instances.standby != Some(Mode::Demoting));
    describe(&mut decision.view, snapshot, facts);
    decision
}

fn describe(view: &mut ClusterView, snapshot: &Snapshot, facts: &Facts<'_>) {
    let responds = |addr| snapshot.answering(addr).is_some();
    let head = snapshot.primary.as_ref().filter(|addr| responds(addr));
    let others =
        snapshot.servers.keys().filter(|addr| snapshot.primary.as_ref() != Some(addr) && responds(addr)).count();
    // The proxy follows this writer. DNS names and other routes outside Kubernetes need a sure one: both sides may share them.
    view.writer = snapshot.primary.clone().map(|server| Writer { server, epoch: facts.epoch, sure: false });
    if view.writable.value != Some(true) {
        view.writable = ConditionValue::new(Some(false), STANDBY, "the cluster is a standby, and serves only reads");
    }
    view.durable = ConditionValue::new(None, STANDBY, "a standby confirms no commits");
    view.ready = match head {
        Some(head) => ConditionValue::new(Some(true), STANDBY, format!("{head} serves reads; see StandbyReady")),
        None => ConditionValue::new(Some(false), STANDBY, "the head of the standby does not respond"),
    };
    let (ready, reason, message) = match others {
        0 => (false, Reason::NoCandidate, "no other instance can follow the source"),
        _ => (true, Reason::Standby, "another instance can follow the source"),
    };
    let (message, lost, would_promote, candidates) = (message.to_owned(), None, None, Vec::new());
    view.readiness = Readiness { ready, reason, message, lost, would_promote, candidates };
    (view.held_back, view.expected_failover_s) = (None, None);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        cluster_state::ClusterState,
        decide::decide,
        facts::{Desired, History},
        what_if::predict_failure,
    };
    use baton_core::{
        diagnose::analysis::analyse,
        model::{id::Epoch, observation::FailureKind},
        testing::snapshot::{Cluster, addr, policy, transactions},
    };

    /// Decides after the state of the servers has lasted for some seconds. A user asks to make the primary writable.
    fn decision(cluster: &mut Cluster, standby: Option<Mode>) -> Decision {
        for _ in 0..8 {
            cluster.look();
            cluster.advance(1000);
        }
        let mut policy = policy();
        policy.instances.standby = standby;
        let (desired, history) = (&Desired::new(policy, None, Epoch(1)), &History::default());
        let (request, recovering, readers) = (None, None, None);
        let facts =
            Facts { desired, history, epoch: Epoch(1), opening: true, request, recovering, relocations: &[], readers };
        decide(&cluster.look(), &facts)
    }

    #[test]
    fn read_only_primary_of_a_standby_stays_read_only_and_gets_no_outside_route() {
        let mut cluster = Cluster::primary_and_replicas(2);
        let settings = &mut cluster.server("p").observation.settings;
        (settings.read_only, settings.super_read_only) = (true, true);
        assert!(matches!(decision(&mut cluster, None).next, Next::Reopen(_)));
        for mode in [Mode::Demoting, Mode::Standby(None)] {
            let Decision { next, view, .. } = decision(&mut cluster, Some(mode));
            assert!(matches!(next, Next::Duties(_)), "{next:?}");
            assert!(view.is_standby() && view.analyses.is_empty() && view.writer.is_some_and(|writer| !writer.sure));
        }
    }

    #[test]
    fn dead_primary_is_failed_over_during_a_demotion_but_not_in_a_standby() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        cluster.fail("p", FailureKind::Refused);
        ["r1", "r2"].into_iter().for_each(|name| cluster.lose_source(name));
        assert!(matches!(decision(&mut cluster, Some(Mode::Demoting)).next, Next::Failover(_)));
        assert!(matches!(decision(&mut cluster, Some(Mode::Standby(None))).next, Next::Duties(_)));
    }

    /// Returns the analyses of a standby with one replica after `fault`, and checks that they start nothing.
    fn reported(fault: impl Fn(&mut Cluster)) -> Vec<String> {
        let mut cluster = Cluster::primary_and_replicas(1);
        let settings = &mut cluster.server("p").observation.settings;
        (settings.read_only, settings.super_read_only) = (true, true);
        cluster.look();
        fault(&mut cluster);
        let mut policy = policy();
        policy.instances.standby = Some(Mode::Standby(None));
        let Decision { next, view, repair_plan, lost, .. } = decision(&mut cluster, policy.instances.standby.clone());
        assert!(matches!(next, Next::Duties(duties) if duties.is_empty()) && repair_plan.repairs.is_empty() && !lost);
        let analyses = analyse(&cluster.look(), &policy);
        assert!(analyses.len() == view.analyses.len() && !analyses.iter().any(|it| it.actionable()));
        view.analyses.into_iter().map(|it| it.code).collect()
    }

    #[test]
    fn standby_reports_the_problems_of_its_replicas_without_acting_on_them() {
        assert!(reported(|_| {}).is_empty());
        assert_eq!(reported(|it| it.server("r1").observation.full = true), ["DiskFull"]);
        assert_eq!(reported(|it| it.fail("r1", FailureKind::Refused)), ["PrimarySingleReplicaDead"]);
        let stop = |it: &mut Cluster| it.server("r1").observation.channels[0].applier_running = false;
        assert_eq!(reported(stop), ["PrimarySingleReplicaNotReplicating"]);
        let wait_for_acks = |it: &mut Cluster| {
            it.semi_sync(1);
            it.server("r1").observation.semi_sync.source = it.server("p").observation.semi_sync.source.take();
        };
        assert_eq!(reported(wait_for_acks), ["SemiSyncSourceOnReplica"]);
    }

    #[test]
    fn replica_that_is_ahead_of_the_head_is_errant_only_with_its_own_writes() {
        let with = |origin| {
            reported(|cluster| {
                let seen = &mut cluster.server("r1").observation;
                seen.executed = seen.executed.union(&transactions(origin, 3));
            })
        };
        assert!(with(9).is_empty());
        assert_eq!(with(2), ["ErrantTransactions"]);
    }

    #[test]
    fn predicted_failure_of_the_head_names_no_dead_primary() {
        let (mut cluster, mut policy) = (Cluster::primary_and_replicas(2), policy());
        cluster.server("p").observation.settings.read_only = true;
        policy.instances.standby = Some(Mode::Standby(None));
        let view = decision(&mut cluster, policy.instances.standby.clone()).view;
        let state = ClusterState::new(cluster.look(), policy, History::default(), Some(view));
        let predicted = predict_failure(&state, &addr("p")).unwrap();
        assert!(predicted.analyses.is_empty() && predicted.would_promote.is_none());
        assert_eq!(predicted.message, "another instance can follow the source");
    }
}
