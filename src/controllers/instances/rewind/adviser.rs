//! The task that sends a crashed or hung old primary its verdict.
//!
//! A manager waits only 15 s for a verdict, and the fence waits only 10 s for the kill of a hung server. A reconciliation
//! can take longer while the API server is slow, or fail at a conflict. This task therefore makes no API call.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use baton_client::records::translate::recovery_of;
use futures::future::join_all;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    super::{engine_view::is_recovering, spec::Cluster, state},
    Obstacle, obstacle_of, obstacle_of_engine,
};
use crate::{
    controllers::{
        control::Managers,
        shared::Shared,
        tasks::{Task, spawn},
    },
    core::{
        failover::recovery::blocked_reason,
        instances::{
            protocol::{self, Phase, Report},
            rewind::{Failover, Inputs, Marked, Request, Verdict, verdict},
            state::State,
        },
        model::id::{ClusterKey, ServerAddr},
        report::reason::Reason,
    },
    engine::{cluster_state::ClusterState, ports::Clock},
    v1alpha1::MysqlFailover,
};

const INTERVAL: Duration = Duration::from_millis(500);
/// Age from which the result of a reconciliation is not used. The managers then start their servers as they are.
const EXPIRY: Duration = Duration::from_secs(120);
/// Time for which a failover still counts as running after its end. Its record and the probes of the new primary can be
/// late, and an attempt that a slow API server has ended is repeated.
const LINGER: Duration = Duration::from_secs(5);
/// Time after a crash in which the engine confirms it, in milliseconds. A confirmed crash can bypass the cooldown.
const CONFIRM_MS: u64 = 2000;

/// The inputs of a verdict that only a reconciliation has.
#[derive(Default)]
struct Facts {
    obstacle: Option<Obstacle>,
    /// The failovers whose old primaries are quarantined. The status remembers what an earlier leader has seen.
    quarantined: Vec<String>,
    /// The instances that await a verdict. The engine may not know them, or may not run.
    crashed: Vec<ServerAddr>,
}

struct Reconciled {
    at: Instant,
    managers: Managers,
    facts: Facts,
}

/// The handle of the task of one cluster. Dropping it ends the task.
pub(in crate::controllers::instances) struct Adviser {
    reconciled: watch::Sender<Option<Arc<Reconciled>>>,
    _task: Task,
}

impl Adviser {
    pub(in crate::controllers::instances) fn start(shared: Shared, key: ClusterKey) -> Self {
        let (reconciled, receiver) = watch::channel(None);
        Self { reconciled, _task: spawn(run(shared, key, receiver)) }
    }

    /// Passes on what a reconciliation has read.
    pub(in crate::controllers::instances) fn update(&self, cluster: &Cluster, state: &State, managers: &Managers) {
        let crashed =
            state.instances.iter().filter(|it| it.report.as_ref().is_some_and(|it| it.rewind.crash.is_some()));
        let facts = Facts {
            obstacle: obstacle_of(cluster, state),
            quarantined: cluster.status.quarantined.iter().filter_map(|it| it.record.clone()).collect(),
            crashed: crashed.filter_map(|it| it.pod.as_ref()?.address.clone()).collect(),
        };
        self.reconciled.send_replace(Some(Arc::new(Reconciled {
            at: Instant::now(),
            managers: managers.clone(),
            facts,
        })));
    }
}

async fn run(shared: Shared, key: ClusterKey, reconciled: watch::Receiver<Option<Arc<Reconciled>>>) {
    let mut recovering_at = None;
    loop {
        sleep(INTERVAL).await;
        let latest = reconciled.borrow().clone();
        let Some(latest) = latest.filter(|it| it.at.elapsed() < EXPIRY && shared.leads()) else { continue };
        let engine = match shared.registry.handle(&key) {
            Some(handle) => handle.recent(shared.clock.now()).await,
            None => None,
        };
        if engine.as_deref().is_some_and(is_recovering) {
            recovering_at = Some(Instant::now());
        }
        let has_just_recovered = recovering_at.is_some_and(|at| at.elapsed() < LINGER);
        let addresses = suspects(&latest.facts, engine.as_deref());
        let requests = addresses.iter().map(|addr| Box::pin(advise(&shared, &key, &latest, addr, has_just_recovered)));
        for error in join_all(Vec::from_iter(requests)).await.into_iter().filter_map(Result::err) {
            tracing::debug!(error, "failed to advise an old primary");
        }
    }
}

/// Returns the instances that may need a verdict: those that do not respond, and former primaries that are not read-only.
fn suspects(facts: &Facts, engine: Option<&ClusterState>) -> BTreeSet<ServerAddr> {
    let mut found = BTreeSet::from_iter(facts.crashed.iter().cloned());
    if let Some(ClusterState { snapshot, policy, .. }) = engine {
        let is_suspect = |addr: &&ServerAddr| {
            let seen = snapshot.servers.get(*addr).and_then(|state| state.answering());
            seen.is_none_or(|seen| !seen.settings.read_only && snapshot.primary.as_ref() != Some(*addr))
        };
        found.extend(policy.servers.keys().filter(|addr| policy.is_instance(addr)).filter(is_suspect).cloned());
    }
    found
}

async fn advise(
    shared: &Shared,
    key: &ClusterKey,
    reconciled: &Reconciled,
    addr: &ServerAddr,
    has_just_recovered: bool,
) -> Result<(), String> {
    let report = reconciled.managers.report(addr).await?;
    let (Some(server), crash) = (&report.rewind.primary, &report.rewind.crash) else { return Ok(()) };
    // The engine's state must be newer than the report.
    let engine = state::of_engine(shared, key).await?;
    let (records, waited_ms) =
        (shared.registry.resources(key).objects.records, crash.as_ref().map_or(0, |it| it.waited_ms));
    let case = Case { facts: &reconciled.facts, records: &records, addr, server, waited_ms, has_just_recovered };
    let verdict = case.verdict(engine.as_deref());
    let is_replaced = report.phase == Phase::Running && matches!(verdict, Verdict::Rewind(_));
    if (crash.is_some() || is_replaced) && shared.leads() {
        let request = Request { crash: crash.as_ref().map(|it| it.id.clone()), cluster: key.to_string(), verdict };
        reconciled.managers.post::<Report>(addr, protocol::REWIND, &request).await?;
    }
    Ok(())
}

/// One marked server.
struct Case<'a> {
    facts: &'a Facts,
    records: &'a [MysqlFailover],
    addr: &'a ServerAddr,
    server: &'a Marked,
    waited_ms: u64,
    has_just_recovered: bool,
}

impl Case<'_> {
    fn verdict(&self, engine: Option<&ClusterState>) -> Verdict {
        let Some(engine) = engine else { return Verdict::Start(Obstacle::NoPrimary.to_string()) };
        if let Some(obstacle) = obstacle_of_engine(engine).or(self.facts.obstacle).or_else(|| self.own_obstacle(engine))
        {
            return Verdict::Start(obstacle.to_string());
        }
        verdict(&Inputs {
            server: self.server,
            waited_ms: self.waited_ms,
            answer_ms: engine.policy.detection.answer_ms,
            snapshot: &engine.snapshot,
            last: engine.history.last.as_ref(),
            failover: self.failover(engine),
        })
    }

    fn own_obstacle(&self, engine: &ClusterState) -> Option<Obstacle> {
        let is_quarantined = engine.history.last.as_ref().is_some_and(|it| self.facts.quarantined.contains(&it.record));
        let reason = is_quarantined.then_some(Obstacle::Quarantined);
        // The engine has the spec before a slow reconciliation has updated the facts.
        let reason = reason.or((!engine.policy.instances.rewinds).then_some(Obstacle::SpecChanged));
        reason.or(engine.policy.exclusion_reason(self.addr).map(Obstacle::Excluded))
    }

    fn failover(&self, engine: &ClusterState) -> Failover {
        let (name, snapshot) = (engine.history.unfinished.as_ref(), &engine.snapshot);
        let record = self.records.iter().find(|record| record.metadata.name.as_ref() == name);
        let primary = snapshot.primary.as_ref().and_then(|addr| snapshot.servers.get(addr)?.answering());
        let is_in_cooldown = engine.view.as_ref().is_some_and(|view| view.readiness.reason == Reason::Blocked);
        match record.and_then(|record| recovery_of(record).ok()) {
            Some(it) if it.cause.is_switchover() || it.cause.reopens() => Failover::Waiting,
            Some(it) if !it.phase.promoted() && blocked_reason(&it.message).is_some() => Failover::Waiting,
            _ if is_recovering(engine) || self.has_just_recovered => Failover::Running,
            _ if primary.is_none() && is_in_cooldown && self.waited_ms >= CONFIRM_MS => Failover::Waiting,
            _ => Failover::Absent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        core::model::{observation::FailureKind, policy::InstanceRole},
        engine::facts::History,
        testing::{
            record::lossless_failover,
            snapshot::{self, addr, policy},
        },
    };

    /// Returns the engine's state after a failover from `r1` to `p`.
    fn engine(cluster: &mut snapshot::Cluster) -> ClusterState {
        let (mut policy, mut record) = (policy(), lossless_failover("r1", "p"));
        for name in ["p", "r1", "r2"] {
            policy.servers.entry(addr(name)).or_default().instance = Some(InstanceRole::Member);
        }
        record.old_primary_uuid = Some(snapshot::uuid(2));
        policy.instances.rewinds = true;
        ClusterState::new(cluster.look(), policy, History { last: Some(record), ..History::default() }, None)
    }

    fn decide(engine: &ClusterState, facts: &Facts, has_just_recovered: bool) -> Verdict {
        let server = &Marked { uuid: snapshot::uuid(2), epoch: 6 };
        Case { facts, records: &[], addr: &addr("r1"), server, waited_ms: 20_000, has_just_recovered }
            .verdict(Some(engine))
    }

    #[test]
    fn only_managers_of_silent_servers_and_of_unfenced_former_primaries_are_asked() {
        let (mut cluster, facts) = (snapshot::Cluster::primary_and_replicas(2), Facts::default());
        assert_eq!(suspects(&facts, Some(&engine(&mut cluster))), [].into());
        cluster.fail("r1", FailureKind::Refused);
        cluster.server("r2").observation.settings.read_only = false;
        assert_eq!(suspects(&facts, Some(&engine(&mut cluster))), [addr("r1"), addr("r2")].into());
        assert_eq!(suspects(&Facts { crashed: vec![addr("p")], ..facts }, None), [addr("p")].into());
    }

    #[test]
    fn server_outwaits_a_late_probe_of_the_new_primary_after_a_slow_failover() {
        let mut cluster = snapshot::Cluster::primary_and_replicas(2);
        cluster.server("p").observation.settings.read_only = true;
        let engine = engine(&mut cluster);
        assert_eq!(decide(&engine, &Facts::default(), true), Verdict::Wait);
        assert!(matches!(decide(&engine, &Facts::default(), false), Verdict::Start(_)));
    }

    #[test]
    fn pause_and_maintenance_rule_out_a_rewind_before_the_next_reconciliation() {
        let engine = engine(&mut snapshot::Cluster::primary_and_replicas(2));
        let rewinds = |change: fn(&mut ClusterState, &mut Facts)| {
            let (mut engine, mut facts) = (engine.clone(), Facts::default());
            change(&mut engine, &mut facts);
            matches!(decide(&engine, &facts, false), Verdict::Rewind(_))
        };
        assert!(rewinds(|_, _| {}));
        assert!(!rewinds(|engine, _| engine.policy.paused = true));
        assert!(!rewinds(|engine, _| engine.policy.instances.rewinds = false));
        assert!(!rewinds(|engine, _| engine.policy.maintenance = [addr("r1")].into()));
        assert!(!rewinds(|_, facts| facts.quarantined = vec!["shop-7".to_owned()]));
        assert!(!rewinds(|_, facts| facts.obstacle = Some(Obstacle::Disabled)));
    }
}
