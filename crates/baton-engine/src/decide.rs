//! Computes a cluster's status and the leader's next action from a snapshot. This is the only place that combines
//! analysis, failover readiness, cooldown and housekeeping. Like `baton_core`, it performs no I/O.

use super::{
    facts::{Facts, History},
    repair_plan::{RepairPlan, plan_repairs},
    scheduler::is_steady_state,
    standby,
    view::{explain, view},
};
use baton_core::{
    diagnose::{
        analysis::{self, Analysis, Code},
        discovery,
    },
    failover::{
        cooldown::{self, Symptom},
        recovery::{Cause, Evidence, Recovery},
        reopen::{self, Reopening},
        request::{self, Answer},
        switchover::Checked,
    },
    maintain::{housekeeping, semi_sync},
    model::{
        action::PlannedAction,
        id::ServerAddr,
        membership::Membership,
        observation::{FailureKind, Observation},
        policy::{OldPrimary, Policy},
        snapshot::{Reach, Snapshot},
        time::Mono,
        topology::Topology,
        version::Flavor,
    },
    report::{readiness, reason::Effect, status::ClusterView},
    rules::{Rule, holds},
};

const WATCHED: &str = "Baton watches this former primary, and fences it if it returns; to dismiss it, add it to \
    discovery.ignore";

/// The leader's next action.
#[derive(Debug, Clone)]
pub enum Next {
    /// Resume the unfinished recovery whose MysqlFailover record has this name.
    Resume(String),
    /// Answer a user's request for a failover or switchover.
    Answer(Answer),
    /// Start an automatic failover.
    Failover(Box<Analysis>),
    /// Make the current primary writable again, because it is read-only.
    Reopen(Box<Analysis>),
    /// Run housekeeping actions, because no recovery can or needs to start.
    Duties(Vec<PlannedAction>),
}

/// Outcome of evaluating a snapshot: the status to show and the actions to take.
#[derive(Debug, Clone)]
pub struct Decision {
    /// The cluster's status as shown to users.
    pub view: ClusterView,
    /// The leader's next action.
    pub next: Next,
    /// Set of semi-sync replicas that the leader should persist, if any.
    pub record: Option<Membership>,
    /// Whether the leader should remove the persisted set of semi-sync replicas.
    pub erases: bool,
    /// Planned relocations and replica repairs, which run in addition to `next`.
    pub repair_plan: RepairPlan,
    /// Check results of a requested switchover that cannot start yet.
    pub postponed_checks: Option<Box<Checked>>,
    /// Whether the cluster is healthy and no action is due.
    pub is_steady: bool,
    /// Whether an analysis calls for a failover of the primary.
    pub lost: bool,
}

/// Evaluates a snapshot, and returns the cluster's status and the actions that are due.
pub fn decide(snapshot: &Snapshot, facts: &Facts<'_>) -> Decision {
    let policy = &facts.desired.policy;
    let topology = &Topology::of(snapshot);
    let mut analyses = analysis::analyse_topology(snapshot, policy, topology);
    // Ignore analyses of the server that is being promoted. Its intermediate states would be reported as problems.
    let promoted = facts.recovering.and_then(|record| record.new_primary.as_ref());
    analyses.retain(|analysis| Some(&analysis.server) != promoted);
    let failing = analyses.iter().find(|analysis| analysis.calls_for_failover());
    let failing =
        failing.map(|analysis| cooldown::Failing { server: &analysis.server, sign: sign(snapshot, analysis) });
    let history = &facts.history;
    let blocked = cooldown::blocked(&history.past, history.last.as_ref(), policy.failover.block_ms, failing);
    let primary = snapshot.primary.as_ref();
    let readiness = readiness::assess(snapshot, primary, policy, blocked.as_deref());
    let reopening = reopen::find(snapshot, policy, &analyses, &facts.history.past, facts.opening);
    let request = facts.request.filter(|_| facts.history.unfinished.is_none());
    let answer = request.map(|(request, open_ms)| request::answer(request, open_ms, snapshot, policy, &analyses));
    let (answer, postponed_checks) = match answer {
        Some(Answer::Postponed(checked)) => (None, Some(checked)),
        answer => (answer.filter(|answer| *answer != Answer::Wait), None),
    };
    let next = match answer {
        Some(answer) => Next::Answer(answer),
        None => next(snapshot, facts, &analyses, readiness.reason.effect(), reopening.as_ref()),
    };
    let no_action = matches!(&next, Next::Duties(duties) if duties.is_empty());
    let is_settled = no_action && semi_sync::hurry_ms(snapshot, policy).is_none();
    let is_steady = is_settled && facts.recovering.is_none() && is_steady_state(snapshot, &analyses);
    let failing = analyses.iter().any(|analysis| analysis.calls_for_failover());
    let urgent = !matches!(next, Next::Duties(_)) || failing || facts.history.unfinished.is_some();
    let urgent = urgent || snapshot.other_owner().is_some();
    let semi_sync::Plan { record, erases, .. } = semi_sync::plan(snapshot, policy);
    let record = record.or_else(|| housekeeping::succession(snapshot, policy, history.last.as_ref()));
    let (record, erases) = (record.filter(|_| !urgent), erases && !urgent);
    let mut repair_plan = plan_repairs(snapshot, facts, topology, &analyses, urgent || facts.recovering.is_some());
    if let Some(Reopening::Held(addr, reason)) = reopening.filter(|_| facts.recovering.is_none()) {
        repair_plan.reasons.insert(addr, reason);
    }
    let unlisted =
        |addr: &&ServerAddr| !policy.servers.contains_key(*addr) && is_watched(snapshot, policy, history, addr);
    repair_plan.reasons.extend(snapshot.servers.keys().filter(unlisted).map(|addr| (addr.clone(), WATCHED.to_owned())));
    // A forbidden MysqlFailover record and a hook that would veto change only the reported readiness. A failover is
    // still attempted.
    let readiness = match &history.barred {
        Some((until, reason)) if snapshot.at < *until => readiness.barred(reason),
        _ => readiness.refused_by(&policy.hooks),
    };
    let mut view = view(snapshot, facts, topology, &analyses, readiness);
    explain(&mut view, &repair_plan.reasons);
    let decision = Decision { view, next, record, erases, repair_plan, postponed_checks, is_steady, lost: failing };
    if policy.forbids_writes() { standby::restrict(decision, snapshot, facts) } else { decision }
}

/// Classifies the failure of a primary as stalled commits, a dead process or no response.
fn sign(snapshot: &Snapshot, analysis: &Analysis) -> Symptom {
    let failure = snapshot.servers.get(&analysis.server).and_then(|state| state.failure.as_ref());
    match analysis.code {
        Code::StalledPrimary => Symptom::Stalled,
        // The latest probe got "connection refused": the host is up, but `mysqld` is not running.
        _ if failure.is_some_and(|failure| failure.kind == FailureKind::Refused) => Symptom::Gone,
        _ => Symptom::Silent,
    }
}

fn next(
    snapshot: &Snapshot,
    facts: &Facts<'_>,
    analyses: &[Analysis],
    effect: Effect,
    reopening: Option<&Reopening>,
) -> Next {
    if let Some(record) = &facts.history.unfinished {
        let seen = snapshot.servers.values().all(|state| state.reach() != Reach::Unknown);
        return if seen { Next::Resume(record.clone()) } else { Next::Duties(Vec::new()) };
    }
    let policy = &facts.desired.policy;
    if snapshot.other_owner().is_some() {
        return Next::Duties(Vec::new());
    }
    let dead = analyses.iter().find(|analysis| analysis.calls_for_failover());
    match dead {
        Some(analysis) if effect.starts_failover(analysis.code == Code::StalledPrimary) => {
            Next::Failover(Box::new(analysis.clone()))
        }
        Some(_) if policy.paused => Next::Duties(Vec::new()),
        Some(_) => {
            let mut duties = housekeeping::fences(snapshot, policy, facts.history.last.as_ref());
            duties.extend(housekeeping::undo_temporary(snapshot, policy));
            Next::Duties(duties)
        }
        None if let Some(Reopening::Due(analysis)) = reopening => Next::Reopen(analysis.clone()),
        None if policy.paused => Next::Duties(semi_sync::plan(snapshot, policy).duties),
        None => {
            let mut duties = analysis::source_tests(snapshot, policy, analyses);
            duties.extend(analysis::receivers_to_restart(snapshot, policy, analyses));
            duties.extend(housekeeping::after_rollback(snapshot, policy, facts.history.unresolved()));
            duties.extend(housekeeping::due(snapshot, policy, facts.history.last.as_ref()));
            duties.extend(housekeeping::undo_temporary(snapshot, policy));
            Next::Duties(duties)
        }
    }
}

/// Returns the primary according to the replication topology, or else the last known primary.
///
/// A server that a failover replaced does not become the primary again merely because the new primary is unreachable,
/// read-only or without replicas. The new primary must replicate from it. This rule covers the server that the last
/// failover replaced. It also covers one that an earlier failover replaced, unless that server has since caught up with
/// the current primary's epoch. With `DetectOnly`, another tool may promote any server that has done so.
pub fn primary(snapshot: &Snapshot, policy: &Policy, history: &History) -> Option<ServerAddr> {
    let known = snapshot.primary.clone();
    let found = Topology::of(snapshot).primary.or_else(|| known.clone());
    let (Some(new), Some(old)) = (&known, &found) else { return found };
    let newest = history.last.as_ref().filter(|last| last.phase.promoted());
    let replaced_by_newest =
        newest.is_some_and(|last| last.old_primary == *old && last.new_primary.as_ref() == Some(new));
    let replaced = replaced_by_newest || history.replaced(old) && !took_part_in_epoch(snapshot, old, new, newest);
    let answering = snapshot.answering(new);
    let follows = |seen: &Observation| seen.channels.iter().any(|channel| snapshot.source_of(channel) == Some(old));
    let is_released = newest.zip(snapshot.last(old)).is_some_and(|(last, seen)| last.releases(seen, policy));
    let stays = replaced && !is_released && !answering.is_some_and(follows) && holds(Rule::ReplacedStays);
    if stays { known } else { found }
}

/// Checks whether the replaced server `old` took part in the epoch of the current primary `new`. If so, a user may have
/// switched over to it since.
///
/// This is the case if `old` has any transaction that originated on `new`. If `new` was never probed, `old` must have
/// the GTID set that `new` had at its promotion.
fn took_part_in_epoch(snapshot: &Snapshot, old: &ServerAddr, new: &ServerAddr, last: Option<&Recovery>) -> bool {
    let Some(has) = snapshot.last(old).map(|seen| &seen.executed) else { return false };
    match snapshot.last(new) {
        Some(seen) if seen.identity.version.flavor == Flavor::MySql => {
            let own = seen.executed.of_source(&seen.identity.uuid);
            own.subtract(has) != own
        }
        Some(_) => true,
        None => last.and_then(|last| last.promoted_set.as_ref()).is_none_or(|set| has.contains(set)),
    }
}

/// Checks whether a server stays in the cluster although the spec does not list it, because a recovery has replaced it
/// and it could return writable. That ends when it replicates, another server has its address, or a user dismisses it.
///
/// A deleted pod does not return at its address.
pub(crate) fn is_watched(snapshot: &Snapshot, policy: &Policy, history: &History, addr: &ServerAddr) -> bool {
    let primary = snapshot.primary.as_ref().and_then(|primary| snapshot.last(primary));
    let is_same = |seen: &Observation| {
        let uuid = &seen.identity.uuid;
        let wrote = |primary: &Observation| !primary.executed.union(&primary.written).of_source(uuid).is_empty();
        history.last.as_ref().is_some_and(|last| last.old_primary_uuid.as_ref() == Some(uuid))
            || primary.is_some_and(wrote)
    };
    let has_source = |seen: &Observation| seen.settings.closed() && !seen.channels.is_empty();
    history.replaced(addr)
        && snapshot.primary.as_ref() != Some(addr)
        && !policy.has_pods()
        && !policy.discovery.ignores(addr)
        && policy.failover.old_primary != OldPrimary::Leave
        && snapshot.last(addr).is_none_or(|seen| is_same(seen) && !has_source(seen))
}

/// Returns the servers to add to the cluster and the servers to remove from it.
pub fn membership(snapshot: &Snapshot, policy: &Policy) -> (Vec<ServerAddr>, Vec<ServerAddr>) {
    (discovery::found(snapshot, policy), discovery::forgotten(snapshot, policy))
}

/// Returns the cause to record for a recovery that this analysis triggers.
pub fn cause(analysis: &Analysis) -> Cause {
    Cause { analysis: analysis.code.name().to_owned(), server: analysis.server.clone(), reason: String::new() }
}

/// Converts the evidence of an analysis for the MysqlFailover record, with times relative to the first sign of the
/// failure.
pub fn evidence(analysis: &Analysis, first_sign: Mono) -> Vec<Evidence> {
    let relative = |at: Mono| {
        let (after, before) = (at.since_ms(first_sign), first_sign.since_ms(at));
        i64::try_from(after).unwrap_or(i64::MAX).saturating_sub(i64::try_from(before).unwrap_or(i64::MAX))
    };
    let record = |evidence: &analysis::Evidence| Evidence {
        server: evidence.server.clone(),
        saw: evidence.saw.clone(),
        at_ms: relative(evidence.at),
    };
    analysis.evidence.iter().map(record).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Desired;
    use baton_core::{
        failover::{candidate, cooldown::Past, recovery::Phase},
        model::{
            hook::{Event, HookSpec},
            id::Epoch,
            policy::Policy,
        },
        testing::{
            record::recovery,
            snapshot::{Cluster, addr, policy, transactions},
        },
    };

    /// Returns the problems reported for the old primary `r1` after `p` was promoted.
    fn problems(cluster: &Cluster) -> Vec<String> {
        let desired = Desired::new(policy(), None, Epoch(1));
        let mut last = recovery(1, "baton-0", &addr("r1"));
        last.new_primary = Some(addr("p"));
        let view = shown(cluster, &desired, &History { last: Some(last), ..History::default() });
        view.servers.into_iter().find(|server| server.addr == addr("r1")).unwrap().problems
    }

    fn shown(cluster: &Cluster, desired: &Desired, history: &History) -> ClusterView {
        let facts = Facts {
            desired,
            history,
            epoch: Epoch(1),
            opening: false,
            request: None,
            recovering: None,
            relocations: &[],
            readers: None,
        };
        decide(&cluster.snapshot, &facts).view
    }

    fn quarantined(cluster: &Cluster) -> bool {
        problems(cluster).iter().any(|problem| problem.starts_with("quarantined: "))
    }

    #[test]
    fn readiness_reports_a_hook_that_would_veto_every_failover() {
        let readiness = |on, never: Option<&str>| {
            let mut cluster = Cluster::primary_and_replicas(1);
            let hook = HookSpec {
                name: "ask".to_owned(),
                on: vec![on],
                aborts: true,
                waits: true,
                never: never.map(str::to_owned),
            };
            let desired = Desired::new(Policy { hooks: vec![hook], ..policy() }, None, Epoch(1));
            cluster.look();
            shown(&cluster, &desired, &History::default()).readiness
        };
        let refuses = readiness(Event::PreFailover, Some("a shell would run it"));
        assert_eq!((refuses.ready, refuses.reason.name()), (false, "HookRefuses"));
        assert_eq!(
            refuses.message,
            "the PreFailover hook ask cannot run, and its failure aborts every failover: a shell would run it"
        );
        assert!(readiness(Event::PreFailover, None).ready);
        assert!(readiness(Event::PreSwitchover, Some("a shell would run it")).ready);
    }

    #[test]
    fn a_quarantine_is_shown_steadily_until_it_is_disproved() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let shared = cluster.server("r1").observation.executed.clone();
        cluster.server("r1").observation.executed = shared.union(&transactions(2, 3));
        cluster.look();
        assert!(quarantined(&cluster), "{:?}", problems(&cluster));
        // A probe of only the old primary neither proves nor disproves its errant transactions.
        cluster.advance(10);
        cluster.look_at("r1");
        assert!(quarantined(&cluster), "{:?}", problems(&cluster));
        cluster.server("r1").observation.executed = shared;
        cluster.look();
        assert!(!quarantined(&cluster), "{:?}", problems(&cluster));
    }

    #[test]
    fn server_that_lost_its_data_is_reported_as_empty() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let empty = |cluster: &Cluster| problems(cluster).iter().any(|problem| problem == candidate::EMPTY);
        cluster.look();
        assert!(!empty(&cluster));
        let seen = &mut cluster.server("r1").observation;
        (seen.executed, seen.channels) = Default::default();
        cluster.look();
        assert!(empty(&cluster), "{:?}", problems(&cluster));
        cluster.server("p").observation.executed = Default::default();
        cluster.look();
        assert!(!empty(&cluster), "the primary has no transactions either: {:?}", problems(&cluster));
    }

    /// `p` replaced `r1`. `r2` still replicates from `r1`, which has restarted writable.
    #[test]
    fn replaced_primary_stays_replaced_while_the_new_primary_is_down() {
        let mut cluster = Cluster::default();
        ["p", "r1", "r2"].into_iter().for_each(|name| {
            cluster.add(name);
        });
        cluster.follow("r2", "r1");
        cluster.snapshot.primary = Some(addr("p"));
        cluster.look();
        cluster.fail("p", FailureKind::Refused);
        let mut last = recovery(1, "baton-0", &addr("r1"));
        (last.phase, last.new_primary) = (Phase::Succeeded, Some(addr("p")));
        let snapshot = cluster.look();
        let history = History { last: Some(last), ..History::default() };
        assert_eq!(
            primary(&snapshot, &policy(), &History::default()),
            Some(addr("r1")),
            "without a history, the topology decides"
        );
        assert_eq!(primary(&snapshot, &policy(), &history), Some(addr("p")));
        // `p` restarts read-only.
        cluster.server("p").failure = None;
        cluster.server("p").observation.settings.read_only = true;
        assert_eq!(primary(&cluster.look(), &policy(), &history), Some(addr("p")));
        cluster.follow("p", "r1");
        assert_eq!(primary(&cluster.look(), &policy(), &history), Some(addr("r1")), "a user switched over manually");
    }

    /// `r1` was replaced two failovers ago, and `r2` still replicates from it.
    #[test]
    fn earlier_replaced_primary_counts_again_only_if_it_caught_up_since() {
        let found = |follows: bool| {
            let mut cluster = Cluster::default();
            ["p", "r1", "r2"].into_iter().for_each(|name| {
                cluster.add(name);
            });
            cluster.follow("r2", "r1");
            cluster.snapshot.primary = Some(addr("p"));
            let own = cluster.server("p").observation.executed.clone();
            if follows {
                let seen = &mut cluster.server("r1").observation;
                seen.executed = seen.executed.union(&own);
            }
            cluster.look();
            cluster.fail("p", FailureKind::Refused);
            let mut last = recovery(2, "baton-0", &addr("x"));
            (last.phase, last.new_primary) = (Phase::Succeeded, Some(addr("p")));
            let past = |old: &str, made: &str, age_ms| Past {
                name: "shop-1".to_owned(),
                phase: Phase::Succeeded,
                age_ms,
                acknowledged: false,
                made: Some(addr(made)),
                old: Some(addr(old)),
                reopened: false,
            };
            let past = vec![past("x", "p", 500), past("r1", "x", 900)];
            primary(&cluster.look(), &policy(), &History { past, last: Some(last), ..History::default() })
        };
        assert_eq!(found(false), Some(addr("p")));
        assert_eq!(found(true), Some(addr("r1")), "a user switched over manually");
    }
}
