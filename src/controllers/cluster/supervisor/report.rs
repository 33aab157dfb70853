//! The leader's writes outside of recoveries: the MysqlCluster status, and the primary Service while no recovery is
//! running.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

use baton_client::records::history::summary;
use jiff::Timestamp;
use tokio::{sync::watch, time::Instant};

use super::{
    super::inputs,
    ClusterResources, Engine,
    event_limiter::EventRateLimiter,
    ownership::{ConflictLog, visible},
};
use crate::{
    controllers::{
        cluster::{
            status::{Exported, Problem, Progress, StatusInput, render},
            status_writer::StatusWriter,
        },
        failover::{garbage_collection::GarbageCollector, orphans, switchovers::Switchovers},
        instances::members::STOPPED,
        model::resources::Objects,
        quarantine::exports::Exports,
        routing::services::Routing,
        shared::{Shared, ownership::Ownership},
        tasks::{Task, send_if_changed, spawn},
    },
    core::{
        model::{
            id::{ClusterKey, ServerAddr},
            quarantine::Quarantined,
        },
        report::{readiness::Readiness, reason::Reason, status::ClusterView},
    },
    engine::cluster::RETRY_MS,
    mysql::dialect::quarantine,
    telemetry::event::{Event, analysis::AnalysisChanged, cluster::ClusterViewChanged, quarantine::QuarantineChanged},
    v1alpha1::MysqlClusterStatus,
};

/// Interval at which the primary Service is read back and compared with the spec.
const ROUTING_CHECK: Duration = Duration::from_secs(30);
/// Retry interval after a failed routing update.
const ROUTING_RETRY: Duration = Duration::from_secs(2);

/// Time for which new analyses are not reported during a recovery, because the recovery itself causes them. Most
/// recoveries finish sooner.
const ANALYSES_FREEZE: Duration = Duration::from_secs(30);
/// Time for which a cluster may be unmanaged before its pending failover, switchover and operation requests are
/// refused.
const UNMANAGED_GRACE: Duration = Duration::from_secs(3);

/// Writes the status, routing, Events and metrics of one cluster.
pub(super) struct StatusReporter {
    shared: Shared,
    key: ClusterKey,
    status: watch::Sender<Option<StatusInput>>,
    was_leader: bool,
    collector: GarbageCollector,
    /// The cluster's objects as of the last time that MysqlFailover progress was copied into the MysqlSwitchover
    /// statuses.
    synced: Option<Objects>,
    ensured: Option<(Arc<Routing>, Instant)>,
    failed: Option<(Problem, Instant)>,
    /// Cluster view that was last reported in logs, metrics and Events.
    reported: Option<ClusterView>,
    /// Time at which the reported cluster view last showed the start or end of a recovery.
    recovery_changed_at: Instant,
    event_limiter: EventRateLimiter,
    /// Time since which the cluster has been unmanaged, because its spec is invalid or it conflicts with another
    /// cluster.
    unmanaged_since: Option<Instant>,
    /// UIDs of the failover, switchover and operation requests that were last refused because the cluster is unmanaged.
    refused: Vec<String>,
    exports: Exports,
    conflict: ConflictLog,
    _status_writer: Task,
}

impl StatusReporter {
    pub(super) fn new(shared: Shared, key: ClusterKey) -> Self {
        let (status, receiver) = watch::channel(None);
        let leadership = shared.clone();
        let writer = StatusWriter::new(&shared.low_priority_client, &key)
            .with_limits(shared.status_writes.clone(), shared.limiter.clone())
            .run(receiver, move || leadership.leads());
        Self {
            collector: GarbageCollector::new(shared.client.clone(), key.clone()),
            exports: Exports::new(shared.clone(), key.clone()),
            shared,
            key,
            status,
            was_leader: false,
            synced: None,
            ensured: None,
            failed: None,
            reported: None,
            recovery_changed_at: Instant::now(),
            event_limiter: EventRateLimiter::default(),
            unmanaged_since: None,
            refused: Vec::new(),
            conflict: ConflictLog::default(),
            _status_writer: spawn(writer),
        }
    }

    /// Runs one iteration: performs the leader's pending writes, and passes the current view to the status writer.
    pub(super) async fn reconcile(
        &mut self,
        resources: &ClusterResources,
        engine: Option<&Engine>,
        ownership: &Ownership,
    ) {
        let mut view = engine.and_then(|engine| engine.view.borrow().clone()).filter(|view| visible(view, ownership));
        let conflict = self.conflict.update(&self.key, ownership, &self.shared.metrics);
        if conflict.is_some() {
            // Forget the reported view, so that the metrics are set again when this MysqlCluster becomes the topology's
            // owner.
            self.reported = None;
        }
        if let Some(refusal) = resources.refusal.as_ref().filter(|_| engine.is_none())
            && refusal.problem.category == STOPPED
            && self.reported.take().is_some()
        {
            // The engine may have reported once more before it ended, and its last values would fire alerts.
            self.shared.metrics.forget(&self.key);
        }
        let routing = engine.and_then(|engine| engine.routing.borrow().clone());
        let leads = self.shared.leads();
        self.report_leadership(leads);
        if leads {
            self.route(routing.as_ref(), view.as_ref(), engine).await;
            // A pod can get another address and stay the primary.
            let has_pods = engine.is_some_and(|engine| engine.desired.borrow().policy.has_pods());
            // Delete old MysqlFailover records only after every MysqlSwitchover shows its outcome. An unfinished
            // switchover whose record is gone would be started again.
            if self.sync_switchovers(resources, view.as_ref().filter(|_| !has_pods)).await
                && !self.shared.limiter.is_burst()
            {
                self.collector.collect(resources).await;
            }
            let refusal = resources.refusal.as_ref().filter(|_| engine.is_none()).map(|refusal| &refusal.problem);
            self.refuse_requests(resources, refusal.or(conflict.as_ref())).await;
        } else if self.was_leader {
            if let Some(routing) = &routing {
                routing.forget().await;
            }
            (self.ensured, self.failed, self.synced) = (None, None, None);
            self.collector.forget();
        }
        self.was_leader = leads;
        let quarantined = view.as_ref().map_or(&[][..], |view| &view.quarantined);
        self.exports.set_work(resources.desired.as_ref().filter(|_| leads), quarantined);
        if let Some((engine, view)) = engine.zip(view.as_mut()) {
            self.check_obstacles(engine, &mut view.readiness);
            self.emit_changes(resources, view, leads);
        }
        let routes = engine.filter(|_| leads).and_then(|engine| engine.routes.problem());
        if let Some((engine, view)) = engine.zip(view.as_mut()) {
            // `FailoverReady` rests on the checks of the hooks, whose latest results the engine may not have yet.
            match engine.hooks.checked() {
                Some(hooks) => view.readiness = view.readiness.clone().refused_by(&hooks),
                None if view.readiness.ready && view.writable.value == Some(true) => return,
                None => {}
            }
            view.warnings.splice(..0, engine.hooks.warnings(&resources.objects, engine.pool.as_ref()));
        }
        self.publish_status(resources, view, routes, conflict);
    }

    /// Exports whether this process leads the cluster. The leader's health metric follows the status that it wants to
    /// write, so that the alerts also fire while the API server refuses the write.
    fn report_leadership(&self, leads: bool) {
        let input = self.status.subscribe();
        let renderer = move |stored: &MysqlClusterStatus| {
            // The channel is closed once this reporter has ended.
            let input = input.has_changed().ok().and_then(|_| input.borrow().clone())?;
            Some(render(&input, stored, Timestamp::now()))
        };
        self.shared.metrics.leads_cluster(&self.key, leads);
        self.shared.metrics.status_renderer(&self.key, leads.then_some(renderer));
    }

    /// Withdraws the promise of a failover while a hook vetoes it, or clients could not follow it.
    fn check_obstacles(&self, engine: &Engine, readiness: &mut Readiness) {
        if let Some(veto) = engine.hooks.veto().filter(|_| readiness.begins()) {
            (readiness.ready, readiness.reason) = (false, Reason::HookRefuses);
            readiness.message = format!("the last attempt was {veto}; Baton tries again every {} s", RETRY_MS / 1000);
        }
        let (service, other) =
            (self.failed.as_ref().map(|(it, _)| it), engine.routes.write_problem(&engine.spec.borrow()));
        let lasting = service.into_iter().chain(&other).find(|it| !Reason::ApiUnavailable.is(&it.category));
        if let Some(problem) = lasting.filter(|_| readiness.ready) {
            (readiness.ready, readiness.reason) = (false, Reason::RouteFailing);
            readiness.message =
                format!("clients would not follow the new primary: {}; {}", problem.message, readiness.message);
        }
    }

    /// Logs the changes in the cluster view and updates the metrics. The leader also publishes Events on the
    /// MysqlCluster.
    fn emit_changes(&mut self, resources: &ClusterResources, view: &ClusterView, leads: bool) {
        if self.reported.as_ref().and_then(|reported| reported.recovering) != view.recovering {
            self.recovery_changed_at = Instant::now();
        }
        let view = &*freeze_analyses(
            view,
            self.reported.as_ref().filter(|_| self.recovery_changed_at.elapsed() < ANALYSES_FREEZE),
        );
        if self.reported.as_ref() == Some(view) {
            return;
        }
        let before = self.reported.replace(view.clone());
        let (analyses, quarantined) =
            before.as_ref().map_or((&[][..], &[][..]), |reported| (&reported.analyses[..], &reported.quarantined[..]));
        let mut events = Vec::new();
        let fact = AnalysisChanged { cluster: &self.key, epoch: view.epoch, before: analyses, now: &view.analyses };
        if analyses != view.analyses {
            fact.emit(&self.shared.metrics);
            events.extend(fact.kubernetes());
        }
        let fact = QuarantineChanged { cluster: &self.key, before: quarantined, now: &view.quarantined };
        if quarantined != view.quarantined {
            fact.emit(&self.shared.metrics);
            events.extend(fact.kubernetes());
        }
        if let Some(desired) = resources.desired.as_ref().filter(|_| leads) {
            for event in events.iter().filter(|event| self.event_limiter.admits(event)) {
                self.shared.events.cluster(&self.key, &desired.uid, event);
            }
        }
        ClusterViewChanged { cluster: &self.key, view, before: before.as_ref() }.emit(&self.shared.metrics);
    }

    fn publish_status(
        &self,
        resources: &ClusterResources,
        view: Option<ClusterView>,
        routes: Option<Problem>,
        conflict: Option<Problem>,
    ) {
        let problem = conflict.or_else(|| resources.refusal.as_ref().map(|refusal| refusal.problem.clone()));
        if view.is_none() && problem.is_none() {
            // The engine has no view of the cluster yet. Keep the status that an earlier process wrote, which is more
            // informative.
            return;
        }
        let spec = resources.desired.as_ref();
        let name = spec.map(|spec| spec.policy.cluster_name.clone());
        let refused = resources.refusal.as_ref();
        let exports = spec.zip(view.as_ref());
        let exports = exports.map(|(desired, view)| self.exports.statuses(&self.key, desired, &view.quarantined));
        let exports = exports.unwrap_or_default();
        let invalid_name = spec.and_then(|spec| spec.invalid_name.clone());
        let routes = invalid_name.map(|message| Problem { category: "InvalidSpec".to_owned(), message }).or(routes);
        let routes = routes.or_else(|| spec.and_then(|spec| spec.instances_problem.clone()));
        let status = StatusInput {
            generation: refused.map_or_else(|| spec.and_then(|spec| spec.generation), |refused| refused.generation),
            cluster_name: name
                .or_else(|| refused.map(|refused| refused.cluster_name.clone()))
                .unwrap_or_else(|| self.key.name.clone()),
            // A DNS name must still move if the query fails on the new primary.
            domain: spec.and_then(|spec| {
                spec.domain
                    .clone()
                    .or_else(|| view.as_ref()?.domain.clone())
                    .or_else(|| spec.routes.queried_domain.clone())
            }),
            instructions: view.as_ref().map(|view| instructions(view, &exports)).unwrap_or_default(),
            exports,
            view,
            last_failover: summary(&resources.objects.records, &self.key.name, false),
            last_switchover: summary(&resources.objects.records, &self.key.name, true),
            problem,
            routing: self.failed.as_ref().map(|(problem, _)| problem.clone()),
            routes,
        };
        send_if_changed(&self.status, Some(status));
    }

    /// Keeps the primary Service pointing to the writable primary while no recovery is running. If the primary is not
    /// known to be writable, its endpoint is left in place, because clients may reach a server that the operator
    /// cannot.
    async fn route(&mut self, routing: Option<&Arc<Routing>>, view: Option<&ClusterView>, engine: Option<&Engine>) {
        let Some(routing) = routing else {
            (self.ensured, self.failed) = (None, None);
            return;
        };
        let Some(view) = view else { return };
        if view.recovering.is_some() {
            // The recovery's Job may change the endpoints. Invalidate the cached state, so that it is read again
            // afterwards.
            self.ensured = None;
            return;
        }
        if self.failed.as_ref().is_some_and(|(_, at)| at.elapsed() < ROUTING_RETRY) {
            return;
        }
        let primary = view.primary.as_ref().filter(|_| view.primary_accepts_clients() || view.is_standby());
        let newest = engine.map(|engine| engine.view.clone());
        let still_primary = move || {
            let view = newest.as_ref().map(|newest| newest.borrow());
            let view = view.as_ref().and_then(|view| view.as_ref());
            view.is_some_and(|view| view.recovering.is_none() && view.primary.as_ref() == primary)
        };
        match self.ensure_routing(routing, primary, &still_primary).await {
            Ok(()) => self.failed = None,
            Err(problem) => {
                if self.failed.as_ref().is_none_or(|(before, _)| *before != problem) {
                    tracing::warn!(error = %problem.message, "failed to update the primary Service; retrying");
                }
                self.failed = Some((problem, Instant::now()));
            }
        }
    }

    async fn ensure_routing(
        &mut self,
        routing: &Arc<Routing>,
        primary: Option<&ServerAddr>,
        still_primary: &(impl Fn() -> bool + Send + Sync),
    ) -> Result<(), Problem> {
        let known = self.ensured.as_ref();
        if known.is_none_or(|(known, at)| !Arc::ptr_eq(known, routing) || at.elapsed() >= ROUTING_CHECK) {
            routing.ensure().await.map_err(|error| problem(&error))?;
            self.ensured = Some((Arc::clone(routing), Instant::now()));
        }
        match primary {
            Some(primary) => {
                routing.publish_if(Some(primary), still_primary).await.map(|_| ()).map_err(|error| problem(&error))
            }
            None => Ok(()),
        }
    }

    /// Refuses the pending failover, switchover and operation requests of a cluster that cannot be managed, unless the
    /// problem clears within a short grace period.
    async fn refuse_requests(&mut self, resources: &ClusterResources, problem: Option<&Problem>) {
        let Some(problem) = problem else {
            self.unmanaged_since = None;
            return;
        };
        let since = *self.unmanaged_since.get_or_insert_with(Instant::now);
        // The history omits user requests that are scheduled for later. They are refused when they become due, if the
        // cluster is still unmanaged.
        let history = inputs::history(&resources.objects, &self.key);
        let requests = history.requests.iter().map(|request| request.uid.clone());
        let operations = history.operations.iter().flatten().map(|operation| operation.uid.clone());
        let open: Vec<_> = requests.chain(operations).collect();
        if since.elapsed() < UNMANAGED_GRACE || self.refused == open {
            return;
        }
        let reason = format!("the operator has rejected MysqlCluster {}: {}", self.key, problem.message);
        if orphans::refuse(&self.shared, &self.key, &history, &reason).await {
            self.refused = open;
        }
    }

    /// Copies the progress of MysqlFailover records into the status of their MysqlSwitchover objects. Returns false if
    /// a write failed.
    async fn sync_switchovers(&mut self, resources: &ClusterResources, view: Option<&ClusterView>) -> bool {
        let now = &resources.objects;
        if self.synced.as_ref().is_some_and(|before| before.same(now)) {
            return true;
        }
        let switchovers = Switchovers::new(&self.shared.client, &self.key.namespace);
        let primary = view.filter(|view| view.recovering.is_none()).and_then(|view| view.primary.as_ref());
        match switchovers.follow(&now.switchovers, &now.records, primary).await {
            Ok(()) => self.synced = Some(now.clone()),
            Err(error) => {
                tracing::warn!(%error, "failed to update the status of a MysqlSwitchover; retrying");
                return false;
            }
        }
        true
    }
}

/// Returns the view with its analyses frozen at the start of the running recovery. Later analyses are either side
/// effects of the recovery, such as a dead primary losing its replicas, or are reported once the recovery has ended.
fn freeze_analyses<'a>(view: &'a ClusterView, reported: Option<&ClusterView>) -> Cow<'a, ClusterView> {
    match reported.filter(|reported| reported.recovering.is_some() && reported.recovering == view.recovering) {
        Some(reported) if reported.analyses != view.analyses => {
            Cow::Owned(ClusterView { analyses: reported.analyses.clone(), ..view.clone() })
        }
        _ => Cow::Borrowed(view),
    }
}

/// Returns the manual repair commands for each quarantined server.
fn instructions(view: &ClusterView, exports: &BTreeMap<ServerAddr, Exported>) -> BTreeMap<ServerAddr, Vec<String>> {
    let Some(primary) = &view.primary else { return BTreeMap::new() };
    let for_server = |one: &Quarantined| {
        let extra = one.extra.as_ref()?;
        let saved = exports.get(&one.server).filter(|export| export.progress == Progress::Succeeded);
        let place = saved.map(|export| export.place.as_str());
        let commands = quarantine::instructions(one.version, &one.server, primary, extra, place);
        Some((one.server.clone(), commands))
    };
    view.quarantined.iter().filter_map(for_server).collect()
}

fn problem(error: &crate::controllers::routing::services::RoutingError) -> Problem {
    Problem { category: error.category().to_owned(), message: error.to_string() }
}

#[cfg(test)]
mod tests;
