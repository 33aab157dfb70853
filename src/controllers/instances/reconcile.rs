//! One reconciliation of a cluster's instances. Start at [`InstanceController::try_reconcile`].

mod decide;
mod inputs;

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;
use kube::Api;
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use self::{
    decide::Decision,
    inputs::{EngineReader, Inputs, Situation},
};
use super::{
    InstanceSettings, failure::Failure, nodes::Listed, placement::Spreading, publish, restore, rewind, spec::Cluster,
    standby::StandbyController, status, steps::Executor, support::Support, upkeep::Upkeep, warnings,
};
use crate::{
    controllers::shared::Shared,
    core::{
        instances::cause::{Cause, Problem},
        model::id::ClusterKey,
    },
    k8s::{cache::get, deadline::call},
    telemetry::event::{
        Event,
        backups::RestoreWarning,
        instances::{InstancesForgotten, SpecWarning},
        standby::StandbyObserved,
    },
    v1alpha1::{MysqlCluster, MysqlClusterStatus},
};

/// Time to the next reconciliation while work is in progress.
const BUSY: Duration = Duration::from_millis(500);
/// Time to the next reconciliation while a problem blocks the work.
const BLOCKED: Duration = Duration::from_secs(3);
/// Time to the next reconciliation while idle. A change of the cluster or of its pods triggers one at once.
const IDLE: Duration = Duration::from_secs(10);
/// Time after which a transient failure that keeps recurring is reported in the status.
const TRANSIENT_LIMIT: Duration = Duration::from_secs(30);

/// The state of one cluster between reconciliations. None of it is needed to continue after a leader change.
pub(super) struct InstanceController {
    shared: Shared,
    settings: Option<InstanceSettings>,
    key: ClusterKey,
    /// `None` if the operator may not read nodes.
    nodes: Option<watch::Receiver<Listed>>,
    support: Option<Support>,
    engine: EngineReader,
    feedback: Feedback,
    spreading: Spreading,
    standby: StandbyController,
    adviser: rewind::Adviser,
    upkeep: Upkeep,
}

/// The outcomes of earlier reconciliations that the next one needs.
#[derive(Default)]
struct Feedback {
    /// The failure of the last steps, which the next status reports.
    failure: Option<Problem>,
    failing_since: Option<Instant>,
    /// UIDs of the claims that cannot be expanded.
    fixed_size: BTreeSet<String>,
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
        Self {
            adviser: rewind::Adviser::start(shared.clone(), key.clone()),
            shared,
            settings,
            key,
            nodes,
            support: None,
            engine: EngineReader::default(),
            feedback: Feedback::default(),
            spreading: Spreading::default(),
            standby: StandbyController::new(due),
            upkeep: Upkeep::new(),
        }
    }

    /// Reconciles the cluster, and returns the time until the next reconciliation.
    pub(super) async fn reconcile(&mut self) -> Duration {
        match Box::pin(self.try_reconcile()).await {
            Ok(pause) => {
                self.feedback.failing_since = None;
                pause
            }
            Err(Failure::Lasting(problem)) => {
                let known = self.feedback.failure.replace(problem.clone()) == Some(problem);
                if known { BLOCKED } else { BUSY }
            }
            Err(Failure::Conflict(error)) => {
                tracing::debug!(error, "another writer was faster; reconciling the instances again");
                BUSY
            }
            Err(Failure::Transient(error)) => {
                tracing::debug!(error, "failed to reconcile the instances; retrying");
                if self.feedback.failing_since.get_or_insert_with(Instant::now).elapsed() < TRANSIENT_LIMIT {
                    return BUSY;
                }
                tracing::warn!(error, "the reconciliation of the instances keeps failing");
                self.feedback.failure = Some(Problem::new(Cause::RequestRejected, error));
                IDLE
            }
        }
    }

    async fn try_reconcile(&mut self) -> Result<Duration, Failure> {
        let Some(mut cluster) = Box::pin(self.read_cluster()).await? else { return Ok(IDLE) };
        self.warn(&cluster);
        match Box::pin(self.observe(&mut cluster)).await? {
            Situation::Unsupported(problem) => {
                let status = status::blocked(&cluster, &problem, Timestamp::now());
                publish::status(&self.shared, &mut cluster, status).await.map(|()| IDLE)
            }
            Situation::ForeignData(status) => {
                publish::status(&self.shared, &mut cluster, *status).await.map(|()| BLOCKED)
            }
            Situation::FailoverStarting => Ok(BUSY),
            Situation::Normal(inputs) => {
                let (status, decision) = self.decide(&mut cluster, &inputs);
                // No step may run before its record is in the status. The compare-and-swap also fails if the
                // `MysqlCluster` has changed since it was read.
                Box::pin(self.persist(&mut cluster, &inputs, status)).await?;
                Box::pin(self.execute(&cluster, &inputs, &decision)).await?;
                let has_recovered = self.feedback.failure.take().is_some();
                Ok(if has_recovered { BUSY } else { decision.pause }.min(self.standby.pause()))
            }
        }
    }

    /// Returns `None` if the cluster is deleted or has no `spec.instances`. In the latter case, clears its status.
    async fn read_cluster(&self) -> Result<Option<Cluster>, Failure> {
        let api: Api<MysqlCluster> = Api::namespaced(self.shared.low_priority_client.clone(), &self.key.namespace);
        let found = call("read the MysqlCluster", get(api, &self.key.name)).await?;
        let Some(object) = found.filter(|object| object.metadata.deletion_timestamp.is_none()) else { return Ok(None) };
        if object.spec.instances.is_none() {
            return publish::clear_status(&self.shared, object).await.map(|()| None);
        }
        Ok(Cluster::new(object).map(|cluster| Cluster { sees_nodes: self.nodes.is_some(), ..cluster }))
    }

    /// Emits an Event for each new warning about the spec.
    fn warn(&mut self, cluster: &Cluster) {
        let current = warnings::of(cluster);
        for (index, message) in current.iter().enumerate().filter(|(_, it)| !self.feedback.warnings.contains(it)) {
            publish::event(&self.shared, cluster, &SpecWarning { cluster: &self.key, index, message });
        }
        self.feedback.warnings = current;
    }

    /// Writes the status, and then publishes the warnings of a restore that has just ended, and the metrics.
    async fn persist(&self, cluster: &mut Cluster, inputs: &Inputs, status: MysqlClusterStatus) -> Result<(), Failure> {
        let outcome = status.restore.as_ref().filter(|_| cluster.status.restore.is_none());
        let warnings = outcome.and_then(|outcome| restore::warnings(outcome, &inputs.state));
        publish::status(&self.shared, cluster, status).await?;
        if let Some(message) = &warnings {
            publish::event(&self.shared, cluster, &RestoreWarning { cluster: &self.key, message });
        }
        publish::metrics(&self.shared, cluster, &inputs.observed, &inputs.state, &inputs.support);
        Ok(())
    }

    /// Sends the standby's orders, executes the steps, and does the upkeep, which also runs after a failed step.
    async fn execute(&mut self, cluster: &Cluster, inputs: &Inputs, decision: &Decision) -> Result<(), Failure> {
        let routes = self.standby.routes().clone();
        let executor = Executor {
            shared: &self.shared,
            settings: &inputs.settings,
            cluster,
            observed: &inputs.observed,
            state: &inputs.state,
            nodes: &decision.nodes,
            resources: &inputs.resources,
            target: inputs.target.as_ref(),
            managers: &inputs.support.managers,
            accounts: inputs.support.accounts.as_ref(),
            routes: &routes,
        };
        Box::pin(self.standby.execute(&executor)).await;
        let executed = Box::pin(executor.run(&decision.steps, &mut self.feedback.fixed_size)).await;
        // A rotation of the accounts changes them for the next reconciliation.
        let accounts = self.support.insert(inputs.support.clone()).accounts.as_mut();
        let maintained = Box::pin(self.upkeep.run(&executor, inputs.view.as_ref(), accounts)).await;
        executed.and(maintained)
    }
}
