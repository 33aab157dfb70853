//! The first step of a reconciliation: reads the objects, the managers' reports and the engine's state.

use std::time::Duration;

use jiff::Timestamp;
use kube::Api;
use tokio::time::Instant;

use super::InstanceController;
use crate::{
    controllers::{
        instances::{
            InstanceSettings, admission,
            engine_view::{EngineView, Marks},
            failure::{Failure, check_leadership},
            observe::{self, Observed},
            origin,
            pod::PodBuilder,
            spec::Cluster,
            state::{self, Sources},
            support::Support,
        },
        model::resources::ClusterResources,
        shared::Shared,
    },
    core::{
        instances::{
            cause::{Cause, Problem},
            state::State,
        },
        model::id::ClusterKey,
    },
    v1alpha1::{MysqlClusterStatus, mysql_cluster::instances::status::RevisionStatus},
};

/// Time for which the status is not written after the primary was lost or a recovery began. The recovery writes the
/// same object by compare-and-swap, and a conflict would delay it.
const RECOVERY_HOLD: Duration = Duration::from_secs(2);

/// The situation of a cluster, which selects the action of a reconciliation.
pub(super) enum Situation {
    /// The operator may not run servers, or cannot create the Secrets with which it reaches the instance managers.
    Unsupported(Problem),
    /// The volumes of a new cluster have other data or need other options. The status explains that.
    ForeignData(Box<MysqlClusterStatus>),
    /// A failover may be starting. See `RECOVERY_HOLD`.
    FailoverStarting,
    /// The next steps can be planned.
    Normal(Box<Inputs>),
}

/// The observations from which one reconciliation decides.
pub(super) struct Inputs {
    pub(super) settings: InstanceSettings,
    pub(super) support: Support,
    pub(super) observed: Observed,
    pub(super) resources: ClusterResources,
    /// The spec's revision, if it is valid and its pods are admitted.
    pub(super) target: Option<RevisionStatus>,
    pub(super) view: Option<EngineView>,
    pub(super) state: State,
    pub(super) now: Timestamp,
}

impl InstanceController {
    /// Observes the cluster. First creates the objects that its pods depend on, and last updates the rewind adviser.
    pub(super) async fn observe(&mut self, cluster: &mut Cluster) -> Result<Situation, Failure> {
        let Some(settings) = self.settings.clone() else {
            let message = "the operator may not run servers; upgrade the Helm chart with instances.enabled=true";
            return Ok(Situation::Unsupported(Problem::new(Cause::InstancesDisabled, message)));
        };
        let mut support = match self.ensure_support(cluster).await {
            Err(Failure::Lasting(problem)) => return Ok(Situation::Unsupported(problem)),
            other => other?,
        };
        let (client, now) = (&self.shared.low_priority_client, Timestamp::now());
        let (observed, template) =
            tokio::try_join!(Box::pin(observe::read(client, cluster)), Box::pin(observe::template(client, cluster)))?;
        let target = template.and_then(|template| cluster.target(template.as_ref()));
        let target = match &target {
            Ok(revision) => Box::pin(self.admit(cluster, &settings, revision)).await.and(target),
            Err(_) => target,
        };
        self.standby.prepare(&self.shared, cluster).await?;
        let reports = state::reports(&support.managers, cluster, &observed).await;
        if let Some(status) = origin::refusal(cluster, &observed, &reports, now) {
            return Ok(Situation::ForeignData(Box::new(status)));
        }
        // Read the engine's state last. An unresponsive instance manager delays `reports`, which would make it stale.
        let view = self.engine.view(&self.shared, &self.key).await?;
        let resources = self.shared.registry.resources(&self.key);
        let state = Sources {
            cluster,
            target: &target,
            observed: &observed,
            reports: &reports,
            view: view.as_ref(),
            switchovers: &resources.objects.switchovers,
            fixed_size: &self.feedback.fixed_size,
            now,
        }
        .state();
        self.adviser.update(cluster, &state, &support.managers);
        if self.engine.is_failover_starting(view.as_ref()) {
            return Ok(Situation::FailoverStarting);
        }
        if let Some(accounts) = &mut support.accounts {
            accounts.for_standby = self.standby.routes().account(cluster);
            accounts.knows_standby_account = self.standby.routes().problem.is_none();
        }
        let inputs = Inputs { settings, support, observed, resources, target: target.ok(), view, state, now };
        Ok(Situation::Normal(Box::new(inputs)))
    }

    async fn ensure_support(&mut self, cluster: &Cluster) -> Result<Support, Failure> {
        let support = match self.support.take().filter(|support| support.is_current(cluster)) {
            Some(support) => support,
            None => {
                check_leadership(&self.shared)?;
                Box::pin(Support::ensure(&self.shared.low_priority_client, cluster)).await?
            }
        };
        self.support = Some(support.clone());
        Ok(support)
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
}

/// The history of the engine's views.
#[derive(Default)]
pub(super) struct EngineReader {
    marks: Marks,
    /// Time since which the primary is lost or a recovery runs.
    disturbed_since: Option<Instant>,
}

impl EngineReader {
    async fn view(&mut self, shared: &Shared, key: &ClusterKey) -> Result<Option<EngineView>, Failure> {
        let state = state::of_engine(shared, key).await.map_err(Failure::Transient)?;
        Ok(state.map(|state| EngineView::new(state, &mut self.marks)))
    }

    fn is_failover_starting(&mut self, view: Option<&EngineView>) -> bool {
        let disturbed = view.is_some_and(|view| view.is_recovering() || view.primary().is_none());
        self.disturbed_since = disturbed.then(|| self.disturbed_since.unwrap_or_else(Instant::now));
        self.disturbed_since.is_some_and(|since| since.elapsed() < RECOVERY_HOLD)
    }
}
