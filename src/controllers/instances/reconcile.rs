//! One reconciliation of a cluster's instances.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;
use kube::{Api, core::ObjectMeta};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use super::{
    InstanceSettings,
    accounts::Generated,
    admission,
    engine_view::{EngineView, Marks},
    healing::Healing,
    nodes::Listed,
    observe::{self, Observed},
    origin,
    placement::{self, Spreading},
    pod::PodBuilder,
    repairs::{self, Repairs},
    restore, rewind, role_labels,
    spec::Cluster,
    standby::StandbyController,
    state::{self, Sources},
    status::{self, Rendering},
    steps::{Executor, Failure},
    support::Support,
    upkeep, warnings,
};
use crate::{
    controllers::shared::Shared,
    core::{
        instances::{
            cause::{Cause, Problem},
            nodes::Nodes,
            plan::{Plan, Step, plan},
            protocol::Phase,
            role::State,
        },
        model::id::ClusterKey,
    },
    k8s::{
        cache::get,
        deadline::{CallError, call},
        stored_cluster,
    },
    telemetry::event::{
        Event,
        backups::RestoreWarning,
        instances::{
            InstanceSample, InstancesBlocked, InstancesForgotten, InstancesObserved, NodeLossPredicted, SpecWarning,
        },
        standby::StandbyObserved,
    },
    v1alpha1::{
        MysqlCluster, MysqlClusterStatus,
        mysql_cluster::{
            instances::{names, status::RevisionStatus},
            standby::Phase as SidePhase,
        },
    },
};

/// Time to the next reconciliation while work is in progress.
const BUSY: Duration = Duration::from_millis(500);
/// Time to the next reconciliation while a problem blocks the work.
const BLOCKED: Duration = Duration::from_secs(3);
/// Time to the next reconciliation while idle. A change of the cluster or of its pods triggers one at once.
const IDLE: Duration = Duration::from_secs(10);
/// Time for which the status is not written after the primary was lost or a recovery began. The recovery writes the
/// same object by compare-and-swap, and a conflict would delay it.
const RECOVERY_HOLD: Duration = Duration::from_secs(2);
/// Time after which a transient failure that keeps recurring is reported in the status.
const TRANSIENT_LIMIT: Duration = Duration::from_secs(30);
/// Interval at which a running restore gets the current credentials.
const RENEWAL: Duration = Duration::from_secs(5);

/// The state of one cluster between reconciliations. None of it is needed to continue after a leader change.
pub(super) struct InstanceController {
    shared: Shared,
    settings: Option<InstanceSettings>,
    key: ClusterKey,
    support: Option<Support>,
    marks: Marks,
    /// UIDs of the claims that cannot be expanded.
    fixed_size: BTreeSet<String>,
    /// The failure of the last steps, which the next status reports.
    failure: Option<Problem>,
    failing_since: Option<Instant>,
    /// Time since which the primary is lost or a recovery runs.
    disturbed_since: Option<Instant>,
    purges: upkeep::Purges,
    renewed_at: Instant,
    repairs: Repairs,
    adviser: rewind::Adviser,
    /// `None` if the operator may not read nodes.
    nodes: Option<watch::Receiver<Listed>>,
    spreading: Spreading,
    healing: Healing,
    standby: StandbyController,
    /// The API server's 403 error for the pods' role labels. It is only a warning in the status.
    label_refusal: Option<String>,
    /// The warnings about the spec that this process has emitted and that still apply.
    warnings: Vec<String>,
}

impl Drop for InstanceController {
    fn drop(&mut self) {
        InstancesForgotten { cluster: &self.key }.emit(&self.shared.metrics);
        StandbyObserved::none(&self.key).emit(&self.shared.metrics);
    }
}

impl InstanceController {
    pub(super) fn new(
        shared: Shared,
        settings: Option<InstanceSettings>,
        nodes: Option<watch::Receiver<Listed>>,
        due: mpsc::Sender<ClusterKey>,
        key: ClusterKey,
    ) -> Self {
        let (marks, fixed_size, failure, failing_since, disturbed_since) = Default::default();
        Self {
            adviser: rewind::Adviser::start(shared.clone(), key.clone()),
            shared,
            settings,
            key,
            support: None,
            marks,
            fixed_size,
            failure,
            failing_since,
            disturbed_since,
            purges: upkeep::Purges::new(),
            renewed_at: Instant::now(),
            repairs: Repairs::default(),
            nodes,
            spreading: Spreading::default(),
            healing: Healing::default(),
            standby: StandbyController::new(due),
            label_refusal: None,
            warnings: Vec::new(),
        }
    }

    /// Reconciles the cluster, and returns the time until the next reconciliation.
    pub(super) async fn reconcile(&mut self) -> Duration {
        match Box::pin(self.try_reconcile()).await {
            Ok(pause) => {
                self.failing_since = None;
                pause
            }
            Err(Failure::Lasting(problem)) => {
                let known = self.failure.replace(problem.clone()) == Some(problem);
                if known { BLOCKED } else { BUSY }
            }
            Err(Failure::Conflict(error)) => {
                tracing::debug!(cluster = %self.key, error, "another writer was faster; reconciling the instances again");
                BUSY
            }
            Err(Failure::Transient(error)) => {
                tracing::debug!(cluster = %self.key, error, "failed to reconcile the instances; retrying");
                if self.failing_since.get_or_insert_with(Instant::now).elapsed() < TRANSIENT_LIMIT {
                    return BUSY;
                }
                tracing::warn!(cluster = %self.key, error, "the reconciliation of the instances keeps failing");
                self.failure = Some(Problem::new(Cause::RequestRejected, error));
                IDLE
            }
        }
    }

    async fn try_reconcile(&mut self) -> Result<Duration, Failure> {
        let api: Api<MysqlCluster> = Api::namespaced(self.shared.low_priority_client.clone(), &self.key.namespace);
        let found = call("read the MysqlCluster", get(api, &self.key.name)).await?;
        let Some(object) = found.filter(|object| object.metadata.deletion_timestamp.is_none()) else {
            return Ok(IDLE);
        };
        if object.spec.instances.is_none() {
            return self.forget(object).await.map(|()| IDLE);
        }
        let Some(mut cluster) = Cluster::new(object) else { return Ok(IDLE) };
        cluster.sees_nodes = self.nodes.is_some();
        self.warn(&cluster);
        let prepared = match self.settings.clone() {
            Some(settings) => self.support(&cluster).await.map(|support| (settings, support)),
            None => {
                let message = "the operator may not run servers; upgrade the Helm chart with instances.enabled=true";
                Err(Problem::new(Cause::InstancesDisabled, message).into())
            }
        };
        let (settings, mut support) = match prepared {
            Err(Failure::Lasting(problem)) => {
                let blocked = status::blocked(&cluster, &problem, Timestamp::now());
                return self.write_status(&mut cluster, blocked).await.map(|()| IDLE);
            }
            other => other?,
        };
        let result = Box::pin(self.run(cluster, &settings, &mut support)).await;
        self.support = Some(support);
        result
    }

    /// Emits an Event for each new warning about the spec.
    fn warn(&mut self, cluster: &Cluster) {
        let before = std::mem::replace(&mut self.warnings, warnings::of(cluster));
        for (index, message) in self.warnings.iter().enumerate().filter(|(_, message)| !before.contains(message)) {
            let event = SpecWarning { cluster: &self.key, index, message };
            event.emit(&self.shared.metrics);
            event.kubernetes().iter().for_each(|event| self.shared.events.cluster(&self.key, &cluster.uid, event));
        }
    }

    async fn support(&mut self, cluster: &Cluster) -> Result<Support, Failure> {
        match self.support.take().filter(|support| support.is_current(cluster)) {
            Some(support) => Ok(support),
            None => {
                super::steps::check_leadership(&self.shared)?;
                Box::pin(Support::ensure(&self.shared.low_priority_client, cluster)).await
            }
        }
    }

    async fn run(
        &mut self,
        mut cluster: Cluster,
        settings: &InstanceSettings,
        support: &mut Support,
    ) -> Result<Duration, Failure> {
        let (shared, now) = (self.shared.clone(), Timestamp::now());
        let client = &shared.low_priority_client;
        let (observed, template) =
            tokio::try_join!(Box::pin(observe::read(client, &cluster)), Box::pin(observe::template(client, &cluster)))?;
        let target = template.and_then(|template| cluster.target(template.as_ref()));
        let target = match &target {
            Ok(revision) => Box::pin(self.admit(&cluster, settings, revision)).await.and(target),
            Err(_) => target,
        };
        self.standby.prepare(&shared, &cluster).await?;
        let reports = state::reports(&support.managers, &cluster, &observed).await;
        if let Some(refusal) = origin::refusal(&mut cluster, &observed, &reports, now) {
            return self.write_status(&mut cluster, refusal).await.map(|()| BLOCKED);
        }
        // Read the engine's state last. An unresponsive instance manager delays `reports`, which would make it stale.
        let (view, resources) = (self.engine_view().await?, shared.registry.resources(&self.key));
        let (view, switchovers, fixed_size) = (view.as_ref(), &resources.objects.switchovers, &self.fixed_size);
        let state = Sources {
            cluster: &cluster,
            target: &target,
            observed: &observed,
            reports: &reports,
            view,
            switchovers,
            fixed_size,
            now,
        }
        .state();
        self.adviser.update(&cluster, &state, &support.managers);
        if self.holds_back(view) {
            return Ok(BUSY);
        }
        let target = target.as_ref().ok();
        let (nodes, plan) =
            Box::pin(self.decide(&mut cluster, (&observed, &state, view), support, target, now)).await?;
        self.measure(&cluster, &observed, &state, support);

        let mut accounts = support.accounts.clone();
        let (cluster, managers, routes) = (&cluster, &support.managers, &self.standby.routes().clone());
        let executor = Executor {
            shared: &shared,
            settings,
            cluster,
            observed: &observed,
            state: &state,
            nodes: &nodes,
            resources: &resources,
            target,
            managers,
            accounts: support.accounts.as_ref(),
            routes,
        };
        Box::pin(self.standby.execute(&executor)).await;
        let executed = Box::pin(self.execute(&executor, &plan)).await;
        let maintained = Box::pin(self.maintain(&executor, view, accounts.as_mut())).await;
        support.accounts = accounts;
        executed.and(maintained)?;
        let recovered = self.failure.take().is_some();
        Ok(if recovered { BUSY } else { pause(&state, &plan) }.min(self.standby.pause()))
    }

    /// Plans the next steps, and persists their records in the status.
    async fn decide(
        &mut self,
        cluster: &mut Cluster,
        (observed, state, view): (&Observed, &State, Option<&EngineView>),
        support: &mut Support,
        target: Option<&RevisionStatus>,
        now: Timestamp,
    ) -> Result<(Nodes, Plan), Failure> {
        if let Some(accounts) = &mut support.accounts {
            // The manager of an earlier release would reject all accounts if it got this one.
            let is_known = state.instances.iter().filter_map(|it| it.report.as_ref()).all(|it| it.standby.is_some());
            accounts.for_standby = self.standby.routes().account(cluster).filter(|_| is_known);
            accounts.knows_standby_account = is_known && self.standby.routes().problem.is_none();
        }
        let (nodes, mut plan) = self.plan(cluster, observed, state, support);
        let side = self.standby.step(cluster, state, view, plan.head.clone().filter(|_| support.has_certificate));
        cluster.risks = self.label_refusal.iter().cloned().chain(repairs::risks(cluster, state)).collect();
        let mut status = Rendering { cluster, observed, state, nodes: &nodes, plan: &plan, target, now }.status();
        self.standby.render((cluster, state, view), side, &mut status);
        // The plan is for the persisted role. The side may have learned in this pass that it is not the primary.
        if status.standby.as_ref().is_some_and(|side| side.phase != SidePhase::Primary) {
            plan.steps.retain(|step| !matches!(step, Step::SwitchOver(_)));
        }
        let outcome = status.restore.as_ref().filter(|_| cluster.status.restore.is_none());
        let warnings = outcome.and_then(|outcome| restore::warnings(outcome, state));
        self.write_status(cluster, status).await?;
        if let Some(message) = &warnings {
            let event = RestoreWarning { cluster: &self.key, message };
            event.emit(&self.shared.metrics);
            event.kubernetes().iter().for_each(|event| self.shared.events.cluster(&self.key, &cluster.uid, event));
        }
        Ok((nodes, plan))
    }

    /// Checks that the API server admits the pods of a new revision, before any running instance is assigned to it.
    async fn admit(
        &self,
        cluster: &Cluster,
        settings: &InstanceSettings,
        target: &RevisionStatus,
    ) -> Result<(), Problem> {
        let revisions = &cluster.rollout.revisions;
        if revisions.is_empty() || revisions.iter().any(|known| known.pod_hash == target.pod_hash) {
            return Ok(());
        }
        let pod = PodBuilder::new(cluster, settings, target)?.instance(cluster.rollout.last_number);
        let api = Api::namespaced(self.shared.low_priority_client.clone(), &self.key.namespace);
        // Even a transient failure only rejects the new revision. The reconciliation must continue, so that it can
        // recreate a pod of an earlier revision.
        admission::check(&api, &pod).await.map_err(|failure| match failure {
            Failure::Lasting(problem) => problem,
            Failure::Transient(error) | Failure::Conflict(error) => Problem::new(Cause::RequestRejected, error),
        })
    }

    /// Returns the planner's plan, with the problems and the progress that the planner does not know.
    fn plan(&mut self, cluster: &Cluster, observed: &Observed, state: &State, support: &Support) -> (Nodes, Plan) {
        let listed = self.nodes.as_ref().map(|nodes| Listed::clone(&nodes.borrow())).unwrap_or_default();
        let nodes = self.spreading.nodes(&listed, cluster, observed, state);
        let mut plan = plan(state, &nodes);
        self.spreading.note(&plan);
        plan.steps.retain(|step| state.spec.stopped || support.allows(step));
        let first = cluster.validate().err().or_else(|| support.problem.clone()).or_else(|| self.failure.clone());
        plan.problem = first.or(plan.problem).or_else(|| origin::unmet(cluster, observed));
        plan.progress = restore::progress(state).or(plan.progress);
        let accounts = support.accounts.as_ref().zip(upkeep::writable(state));
        if accounts.is_some_and(|(accounts, (_, report))| !accounts.is_settled(report)) {
            plan.progress.get_or_insert_with(|| "rotating passwords".to_owned());
        }
        (nodes, plan)
    }

    /// Executes all steps, so that one failure does not hold up the other instances, and returns the first failure.
    async fn execute(&mut self, executor: &Executor<'_>, plan: &Plan) -> Result<(), Failure> {
        let (mut result, mut failed) = (Ok(()), BTreeSet::new());
        let mut no_quota = false;
        for step in &plan.steps {
            // The later steps of an instance depend on its earlier ones.
            if !failed.contains(&step.instance())
                && let Err(failure) = Box::pin(executor.execute(step, &mut self.fixed_size)).await
            {
                no_quota |= result.is_ok() && failure.is_storage_quota(step);
                failed.insert(step.instance());
                result = result.and(Err(failure));
            }
        }
        result.and(Box::pin(executor.clean_up(no_quota)).await)
    }

    /// Labels the pods, starts repairs, purges binary logs and updates the accounts. If one of these fails, the others
    /// still run.
    async fn maintain(
        &mut self,
        executor: &Executor<'_>,
        view: Option<&EngineView>,
        accounts: Option<&mut Generated>,
    ) -> Result<(), Failure> {
        if let Err(error) = Box::pin(rewind::record_all(executor)).await {
            tracing::debug!(cluster = %self.key, %error, "failed to record a rewind");
        }
        let labeled = role_labels::update(executor).await;
        self.label_refusal = labeled.err().filter(CallError::is_forbidden).map(|error| error.to_string());
        self.repairs.publish(executor);
        if let Err(error) = Box::pin(self.healing.advance(executor)).await {
            tracing::debug!(cluster = %self.key, %error, "failed to end the failover cooldown");
        }
        if self.renewed_at.elapsed() >= RENEWAL {
            self.renewed_at = Instant::now();
            if let Err(error) = Box::pin(restore::renew(executor)).await {
                tracing::debug!(cluster = %self.key, %error, "failed to renew the credentials of the restore");
            }
        }
        // Repairs also run during a recovery, which may be waiting for a server on which Baton cannot log in.
        Box::pin(self.repairs.request(executor, rewind::obstacle(executor, view).is_none())).await;
        if executor.state.spec.paused || view.is_some_and(EngineView::is_recovering) {
            return Ok(());
        }
        let purged = match view {
            Some(view) => upkeep::purge(executor, view, &mut self.purges).await,
            None => Ok(()),
        };
        match accounts {
            Some(accounts) => upkeep::accounts(executor, view, accounts).await.and(purged),
            None => purged,
        }
    }

    async fn engine_view(&mut self) -> Result<Option<EngineView>, Failure> {
        let Some(handle) = self.shared.registry.handle(&self.key) else { return Ok(None) };
        // A cluster without pods has no probe results. The reconciliation must continue, to create the pods.
        let state = handle.query().await.filter(|state| state.view.is_some() || state.snapshot.servers.is_empty());
        let state =
            state.ok_or_else(|| Failure::Transient("the cluster's task has not probed the servers".to_owned()))?;
        Ok(Some(EngineView::new(state, &mut self.marks)))
    }

    /// Checks whether to skip this reconciliation, because a failover may be starting. See `RECOVERY_HOLD`.
    fn holds_back(&mut self, view: Option<&EngineView>) -> bool {
        let disturbed = view.is_some_and(|view| view.is_recovering() || view.primary().is_none());
        self.disturbed_since = disturbed.then(|| self.disturbed_since.unwrap_or_else(Instant::now));
        self.disturbed_since.is_some_and(|since| since.elapsed() < RECOVERY_HOLD)
    }

    /// Writes the status by compare-and-swap if it differs, and reports a new problem.
    async fn write_status(&self, cluster: &mut Cluster, status: MysqlClusterStatus) -> Result<(), Failure> {
        let rollout = status.rollout.clone().unwrap_or_default();
        if status != cluster.status {
            self.store_status(&cluster.object.metadata, &status).await?;
        }
        if let (Some(old), Some(new)) = (cluster.rollout.revisions.last(), rollout.revisions.last())
            && old.name != new.name
        {
            let (changed, new_pods) = (super::spec::differences(old, new).join(", "), old.pod_hash != new.pod_hash);
            tracing::info!(cluster = %self.key, revision = new.name, changed, new_pods, "the instances have a new revision");
        }
        let before = cluster.rollout.problem.as_ref().map(|problem| &problem.reason);
        if let Some(problem) = rollout.problem.as_ref().filter(|problem| Some(&problem.reason) != before) {
            let event = InstancesBlocked { cluster: &self.key, reason: &problem.reason, message: &problem.message };
            event.emit(&self.shared.metrics);
            event.kubernetes().iter().for_each(|event| self.shared.events.cluster(&self.key, &cluster.uid, event));
        }
        (cluster.status, cluster.rollout) = (status, rollout);
        Ok(())
    }

    async fn store_status(&self, metadata: &ObjectMeta, status: &MysqlClusterStatus) -> Result<(), Failure> {
        if !self.shared.leads() {
            return Err(Failure::Transient("this operator replica is no longer the leader".to_owned()));
        }
        Ok(stored_cluster::write_status(&self.shared.low_priority_client, metadata, status).await?)
    }

    /// Clears the status after `spec.instances` was removed. The CRD allows the removal only once `stopped` is true.
    async fn forget(&self, object: MysqlCluster) -> Result<(), Failure> {
        let Some(mut status) = object.status.filter(|status| status.rollout.is_some()) else { return Ok(()) };
        (status.instances, status.rollout) = (Vec::new(), None);
        status.conditions.retain(|condition| {
            condition.type_ != names::UP_TO_DATE && !status::EXPOSURE.contains(&condition.type_.as_str())
        });
        self.store_status(&object.metadata, &status).await
    }

    fn measure(&self, cluster: &Cluster, observed: &Observed, state: &State, support: &Support) {
        let sample = |instance: &crate::core::instances::state::Instance| {
            let report = instance.report.as_ref();
            let clone = report.filter(|report| report.phase == Phase::Cloning).and_then(|report| report.clone.as_ref());
            InstanceSample {
                name: state.name_of(instance),
                volume: report.and_then(|it| it.volume),
                clone_percent: clone.map(|it| it.percent),
            }
        };
        let claims = observed.claims.values().map(|claim| &claim.state);
        let kept = claims.filter(|it| it.retained.is_some() && it.delete_after.is_none() && !it.claim.deleting);
        let crowded = placement::crowded(&cluster.status.conditions);
        NodeLossPredicted { cluster: &self.key, crowded: &crowded }.emit(&self.shared.metrics);
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        InstancesObserved {
            cluster: &self.key,
            desired: cluster.spec.count,
            ready: count(state.instances.iter().filter(|instance| instance.works()).count()),
            updated: cluster.rollout.updated,
            stopped: cluster.spec.stopped,
            problem: cluster.rollout.problem.as_ref().map(|problem| problem.reason.as_str()),
            retained_claims: count(kept.count()),
            certificate_expiry_s: support.certificate_expiry_s,
            instances: &state.instances.iter().map(sample).collect::<Vec<_>>(),
        }
        .emit(&self.shared.metrics);
    }
}

fn pause(state: &State, plan: &Plan) -> Duration {
    match () {
        () if !plan.steps.is_empty() => BUSY,
        () if plan.problem.is_some() || state.spec.paused && plan.progress.is_some() => BLOCKED,
        () if plan.progress.is_some() && !state.is_stopped() => BUSY,
        () => IDLE,
    }
}
