//! The leader's writes outside of recoveries: the MysqlCluster status, and the primary Service while no recovery is
//! running.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

use tokio::{sync::watch, time::Instant};

use super::{
    super::{
        Shared,
        feed::{self, Objects},
        orphans,
        tasks::{Task, send_if_changed, spawn},
    },
    Engine, Wanted,
    exports::Exports,
    ownership::{ConflictLog, visible},
    seldom::Seldom,
    tend::Tending,
};
use crate::{
    core::{
        id::{ClusterKey, ServerAddr},
        status::{ClusterView, Quarantined},
    },
    k8s::{
        controller::{
            ownership::Ownership,
            show::Shower,
            status::{Exported, Problem, Progress, Shown},
        },
        records::history::summary,
        routing::Routing,
        switchovers::Switchovers,
    },
    mysql::dialect::quarantine,
    telemetry::event::{Event, analysis::AnalysisChanged, cluster::ClusterShown, quarantine::QuarantineChanged},
};

/// Interval at which the primary Service is read back and compared with the spec.
const ROUTING: Duration = Duration::from_secs(30);
/// Retry interval after a failed routing update.
const ROUTING_RETRY: Duration = Duration::from_secs(2);

/// Time for which new analyses are not reported during a recovery, because the recovery itself causes them. Most
/// recoveries finish sooner.
const STEADY: Duration = Duration::from_secs(30);
/// Time for which a cluster may be unmanaged before pending requests for it are refused.
const UNSERVED: Duration = Duration::from_secs(3);

/// Writes the status, routing, Events and metrics of one cluster.
pub(super) struct Report {
    shared: Shared,
    key: ClusterKey,
    shown: watch::Sender<Option<Shown>>,
    led: bool,
    tending: Tending,
    /// Objects at the time when record progress was last copied into the MysqlSwitchover statuses.
    followed: Option<Objects>,
    ensured: Option<(Arc<Routing>, Instant)>,
    failed: Option<(Problem, Instant)>,
    /// View that was last reported in logs, metrics and Events.
    told: Option<ClusterView>,
    /// Time at which the reported view last entered or left a recovery.
    turned: Instant,
    often: Seldom,
    /// Time since which the cluster has been unmanaged, because its spec is invalid or it conflicts with another
    /// cluster.
    unserved: Option<Instant>,
    /// UIDs of the requests that were last refused because the cluster is unmanaged.
    refused: Vec<String>,
    exports: Exports,
    conflict: ConflictLog,
    _shower: Task,
}

impl Report {
    pub(super) fn new(shared: Shared, key: ClusterKey) -> Self {
        let (shown, receiver) = watch::channel(None);
        let asked = shared.clone();
        let shower = Shower::new(&shared.showing, &key)
            .with_permits(shared.status_writes.clone())
            .run(receiver, move || asked.leads());
        Self {
            tending: Tending::new(shared.client.clone(), key.clone()),
            exports: Exports::new(shared.clone(), key.clone()),
            shared,
            key,
            shown,
            led: false,
            followed: None,
            ensured: None,
            failed: None,
            told: None,
            turned: Instant::now(),
            often: Seldom::default(),
            unserved: None,
            refused: Vec::new(),
            conflict: ConflictLog::default(),
            _shower: spawn(shower),
        }
    }

    /// Runs one iteration: performs the leader's pending writes, and passes the current view to the status writer.
    pub(super) async fn round(&mut self, wanted: &Wanted, engine: Option<&Engine>, ownership: &Ownership) {
        let view = engine.and_then(|engine| engine.view.borrow().clone()).filter(|view| visible(view, ownership));
        let conflict = self.conflict.update(&self.key, ownership, &self.shared.metrics);
        if conflict.is_some() {
            // The metrics are set again when this object takes over.
            self.told = None;
        }
        let routing = engine.and_then(|engine| engine.routing.borrow().clone());
        let leads = self.shared.leads();
        if leads {
            self.route(routing.as_ref(), view.as_ref(), engine).await;
            // Delete old records only after every MysqlSwitchover shows its outcome. An unfinished switchover whose
            // record is gone would be started again.
            if self.follow(wanted).await {
                self.tending.tend(wanted).await;
            }
            let refusal = wanted.refusal.as_ref().filter(|_| engine.is_none()).map(|refusal| &refusal.problem);
            self.refuse_unserved(wanted, refusal.or(conflict.as_ref())).await;
        } else if self.led {
            if let Some(routing) = &routing {
                routing.forget().await;
            }
            (self.ensured, self.failed, self.followed) = (None, None, None);
            self.tending.forget();
        }
        self.led = leads;
        let quarantined = view.as_ref().map_or(&[][..], |view| &view.quarantined);
        self.exports.want(wanted.desired.as_ref().filter(|_| leads), quarantined);
        if let Some(view) = &view {
            self.tell(wanted, view, leads);
        }
        let routes = engine.filter(|_| leads).and_then(|engine| engine.routes.problem());
        self.show(wanted, view, routes, conflict);
    }

    /// Logs the changes in the view and updates the metrics. The leader also publishes Events on the MysqlCluster.
    fn tell(&mut self, wanted: &Wanted, view: &ClusterView, leads: bool) {
        if self.told.as_ref().and_then(|told| told.recovering) != view.recovering {
            self.turned = Instant::now();
        }
        let view = &*steady(view, self.told.as_ref().filter(|_| self.turned.elapsed() < STEADY));
        if self.told.as_ref() == Some(view) {
            return;
        }
        let before = self.told.replace(view.clone());
        let (analyses, quarantined) =
            before.as_ref().map_or((&[][..], &[][..]), |told| (&told.analyses[..], &told.quarantined[..]));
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
        if let Some(desired) = wanted.desired.as_ref().filter(|_| leads) {
            for event in events.iter().filter(|event| self.often.admits(event)) {
                self.shared.events.cluster(&self.key, &desired.uid, event);
            }
        }
        ClusterShown { cluster: &self.key, view, before: before.as_ref() }.emit(&self.shared.metrics);
    }

    fn show(&self, wanted: &Wanted, view: Option<ClusterView>, routes: Option<Problem>, conflict: Option<Problem>) {
        let problem = conflict.or_else(|| wanted.refusal.as_ref().map(|refusal| refusal.problem.clone()));
        if view.is_none() && problem.is_none() {
            // There is no view yet. Keep the status that an earlier process wrote, which is more informative.
            return;
        }
        let told = wanted.desired.as_ref();
        let name = told.map(|told| told.policy.cluster_name.clone());
        let refused = wanted.refusal.as_ref();
        let exports = told.zip(view.as_ref());
        let exports = exports.map(|(desired, view)| self.exports.shown(&self.key, desired, &view.quarantined));
        let exports = exports.unwrap_or_default();
        let invalid_name = told.and_then(|told| told.invalid_name.clone());
        let routes = invalid_name.map(|message| Problem { category: "InvalidSpec".to_owned(), message }).or(routes);
        let shown = Shown {
            generation: refused.map_or_else(|| told.and_then(|told| told.generation), |refused| refused.generation),
            cluster_name: name
                .or_else(|| refused.map(|refused| refused.cluster_name.clone()))
                .unwrap_or_else(|| self.key.name.clone()),
            domain: told.and_then(|told| told.domain.clone()),
            instructions: view.as_ref().map(|view| instructions(view, &exports)).unwrap_or_default(),
            exports,
            view,
            last_failover: summary(&wanted.objects.records, &self.key.name, false),
            last_switchover: summary(&wanted.objects.records, &self.key.name, true),
            problem,
            routing: self.failed.as_ref().map(|(problem, _)| problem.clone()),
            routes,
        };
        send_if_changed(&self.shown, Some(shown));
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
        let primary = view.primary.as_ref().filter(|_| view.writable.value == Some(true));
        let newest = engine.map(|engine| engine.view.clone());
        let holds = move || {
            let shown = newest.as_ref().map(|newest| newest.borrow());
            let shown = shown.as_ref().and_then(|shown| shown.as_ref());
            shown.is_some_and(|shown| shown.recovering.is_none() && shown.primary.as_ref() == primary)
        };
        match self.routed(routing, primary, &holds).await {
            Ok(()) => self.failed = None,
            Err(problem) => {
                if self.failed.as_ref().is_none_or(|(before, _)| *before != problem) {
                    tracing::warn!(cluster = %self.key, "{}: clients are not routed: {}", self.key, problem.message);
                }
                self.failed = Some((problem, Instant::now()));
            }
        }
    }

    async fn routed(
        &mut self,
        routing: &Arc<Routing>,
        primary: Option<&ServerAddr>,
        holds: &(impl Fn() -> bool + Send + Sync),
    ) -> Result<(), Problem> {
        let known = self.ensured.as_ref();
        if known.is_none_or(|(known, at)| !Arc::ptr_eq(known, routing) || at.elapsed() >= ROUTING) {
            routing.ensure().await.map_err(|error| problem(&error))?;
            self.ensured = Some((Arc::clone(routing), Instant::now()));
        }
        match primary {
            Some(primary) => {
                routing.publish_if(Some(primary), holds).await.map(|_| ()).map_err(|error| problem(&error))
            }
            None => Ok(()),
        }
    }

    /// Refuses pending requests for a cluster that cannot be managed, unless the problem clears within a short grace
    /// period.
    async fn refuse_unserved(&mut self, wanted: &Wanted, problem: Option<&Problem>) {
        let Some(problem) = problem else {
            self.unserved = None;
            return;
        };
        let since = *self.unserved.get_or_insert_with(Instant::now);
        // This excludes requests that are scheduled for later. They are refused when they become due, if the cluster is
        // still unmanaged.
        let asked_for = feed::history(&wanted.objects, &self.key);
        let requests = asked_for.requests.iter().map(|request| request.uid.clone());
        let operations = asked_for.operations.iter().flatten().map(|operation| operation.uid.clone());
        let open: Vec<_> = requests.chain(operations).collect();
        if since.elapsed() < UNSERVED || self.refused == open {
            return;
        }
        let reason = format!("{} is not served: {}", self.key, problem.message);
        if orphans::refuse(&self.shared, &self.key, &asked_for, &reason).await {
            self.refused = open;
        }
    }

    /// Copies the progress of records into the status of their MysqlSwitchover objects. Returns false if a write
    /// failed.
    async fn follow(&mut self, wanted: &Wanted) -> bool {
        let now = &wanted.objects;
        if self.followed.as_ref().is_some_and(|before| before.same(now)) {
            return true;
        }
        let switchovers = Switchovers::new(&self.shared.client, &self.key.namespace);
        match switchovers.follow(&now.switchovers, &now.records).await {
            Ok(()) => self.followed = Some(now.clone()),
            Err(error) => {
                tracing::warn!(cluster = %self.key, "{}: switchovers are not told of: {error}", self.key);
                return false;
            }
        }
        true
    }
}

/// Returns the view with its analyses frozen at the start of the running recovery. Later analyses are either side
/// effects of the recovery, such as a dead primary losing its replicas, or are reported once the recovery has ended.
fn steady<'a>(view: &'a ClusterView, told: Option<&ClusterView>) -> Cow<'a, ClusterView> {
    match told.filter(|told| told.recovering.is_some() && told.recovering == view.recovering) {
        Some(told) if told.analyses != view.analyses => {
            Cow::Owned(ClusterView { analyses: told.analyses.clone(), ..view.clone() })
        }
        _ => Cow::Borrowed(view),
    }
}

/// Returns the manual repair commands for each quarantined server.
fn instructions(view: &ClusterView, exports: &BTreeMap<ServerAddr, Exported>) -> BTreeMap<ServerAddr, Vec<String>> {
    let Some(primary) = &view.primary else { return BTreeMap::new() };
    let told = |one: &Quarantined| {
        let extra = one.extra.as_ref()?;
        let saved = exports.get(&one.server).filter(|export| export.progress == Progress::Succeeded);
        let place = saved.map(|export| export.place.as_str());
        let told = quarantine::instructions(one.version, &one.server, primary, extra, place);
        Some((one.server.clone(), told))
    };
    view.quarantined.iter().filter_map(told).collect()
}

fn problem(error: &crate::k8s::routing::RoutingError) -> Problem {
    Problem { category: error.category().to_owned(), message: error.to_string() }
}

#[cfg(test)]
mod tests;
