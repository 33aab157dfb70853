//! Executes the steps of a plan.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions},
    core::NamespaceResourceScope,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    InstanceSettings,
    accounts::Generated,
    admission, architecture,
    failure::{Denial, Failure, check_leadership},
    init_sql, objects,
    observe::{Found, Observed},
    origin,
    pod::PodBuilder,
    publish, restore, retained,
    spec::Cluster,
    standby::{self, source::Routes},
    switchover,
};
use crate::{
    controllers::{
        control::Managers,
        model::{self, resources::ClusterResources},
        shared::Shared,
    },
    core::{
        instances::{
            cause::{Cause, Problem},
            nodes::Nodes,
            plan::{Step, size_for_new_claim},
            protocol::{self, Accounts, CloneRequest, Initialize, Phase, Report},
            settings::immutable,
            state::{self, Instance, State},
        },
        model::id::ServerAddr,
    },
    k8s::{
        apply::owned_by,
        deadline::{CallError, call},
    },
    telemetry::event::instances::InstanceStep,
    v1alpha1::{MysqlFailover, mysql_cluster::instances::status::RevisionStatus, quantity::Quantity},
};

/// Everything that the steps of one plan need.
pub(super) struct Executor<'a> {
    pub(super) shared: &'a Shared,
    pub(super) settings: &'a InstanceSettings,
    /// The cluster with the status that was written for this plan.
    pub(super) cluster: &'a Cluster,
    pub(super) observed: &'a Observed,
    pub(super) state: &'a State,
    pub(super) nodes: &'a Nodes,
    pub(super) resources: &'a ClusterResources,
    pub(super) target: Option<&'a RevisionStatus>,
    pub(super) managers: &'a Managers,
    pub(super) accounts: Option<&'a Generated>,
    pub(super) routes: &'a Routes,
}

impl Executor<'_> {
    /// Executes all steps, so that one failure does not hold up the other instances, and returns the first failure.
    /// Adds the UID of a claim that cannot be expanded to `fixed_size`.
    pub(super) async fn run(&self, steps: &[Step], fixed_size: &mut BTreeSet<String>) -> Result<(), Failure> {
        let (mut result, mut failed) = (Ok(()), BTreeSet::new());
        let mut no_quota = false;
        for step in steps {
            // The later steps of an instance depend on its earlier ones.
            if !failed.contains(&step.instance())
                && let Err(failure) = Box::pin(self.execute(step, fixed_size)).await
            {
                no_quota |= result.is_ok() && failure.is_storage_quota(step);
                failed.insert(step.instance());
                result = result.and(Err(failure));
            }
        }
        result.and(Box::pin(self.clean_up(no_quota)).await)
    }

    async fn execute(&self, step: &Step, fixed_size: &mut BTreeSet<String>) -> Result<(), Failure> {
        self.check_leadership()?;
        let annotate = |key: &str, value: String| json!({ "metadata": { "annotations": { key: value } } });
        match step {
            Step::Check => {
                self.create("create the pod that checks the image", &self.builder(self.target)?.check()).await?
            }
            Step::CreateClaim(number) => {
                let claim =
                    objects::claim(self.cluster, *number, size_for_new_claim(self.state), self.state.spec.grow_to);
                self.create("create a PersistentVolumeClaim", &claim).await?;
            }
            Step::MarkData(number, version) => {
                self.patch_claim(*number, annotate(objects::ANNOTATION_DATA, version.to_string())).await?
            }
            Step::RetainClaim(number, reason) => self.retain(*number, reason).await?,
            Step::Expand(number, bytes) => return self.expand(step, *number, *bytes, fixed_size).await,
            Step::DeleteClaim(number) => {
                self.delete::<PersistentVolumeClaim, _>(self.observed.claims.get(number)).await?
            }
            Step::CreatePod(number) => self.create_pod(*number).await?,
            Step::DeletePod(number, _) => self.delete_pod(*number).await?,
            Step::Bootstrap(number) => self.bootstrap(*number).await?,
            Step::Clone(number, donor) => self.send(*number, protocol::CLONE, &self.clone_request(donor)?).await?,
            Step::Configure(number) => {
                self.send(*number, protocol::CONFIGURE, &required(self.revision(*number))?.config).await?
            }
            Step::SwitchOver(to) => {
                let request = switchover::request(self.cluster, &self.resources.objects.switchovers, to);
                match self.create("create the MysqlSwitchover", &request).await {
                    // An earlier reconciliation created the `MysqlSwitchover`, and the watch has not delivered it yet.
                    Err(error) if error.is_already_exists() => return Ok(()),
                    result => result?,
                }
            }
        }
        self.announce(step);
        Ok(())
    }

    /// Deletes the pods and the retained claims that are no longer needed, and updates the metadata of the others.
    /// `no_quota` means that a ResourceQuota has just refused a claim.
    async fn clean_up(&self, no_quota: bool) -> Result<(), Failure> {
        let pending = self.target.filter(|target| self.cluster.rollout.revision.as_ref() != Some(&target.name));
        let pending = pending.map(|target| super::pod::check_name(self.cluster, target));
        for check in self.observed.checks.iter().filter(|check| Some(&check.name) != pending.as_ref()) {
            self.delete::<Pod, _>(Some(check)).await?;
        }
        let unwanted = |number: &u32| self.instance(*number).is_none_or(|it| self.has_outdated_restore(it));
        for (_, pod) in self.observed.pods.iter().filter(|(number, pod)| unwanted(number) && !pod.state.deleting) {
            self.delete::<Pod, _>(Some(pod)).await?;
        }
        for number in retained::expired(self.observed, no_quota, Timestamp::now()) {
            if !self.state.spec.paused && (self.state.is_serving() || no_quota) {
                self.check_leadership()?;
                self.delete::<PersistentVolumeClaim, _>(self.observed.claims.get(&number)).await?;
                self.announce(&Step::DeleteClaim(number));
            }
        }
        self.adopt_pods().await?;
        self.update_claims().await
    }

    fn has_outdated_restore(&self, instance: &Instance) -> bool {
        restore::is_outdated(self.cluster, instance, self.observed.restores.get(&instance.number))
    }

    /// Makes the cluster the owner of the pods that Velero has restored. They are not recreated, because Velero may
    /// still be filling their volumes.
    async fn adopt_pods(&self) -> Result<(), Failure> {
        for pod in self.observed.orphans.iter().filter_map(|number| self.observed.pods.get(number)) {
            self.check_leadership()?;
            let owners = [owned_by(&self.cluster.key, &self.cluster.uid)];
            self.patch_pod("adopt a pod", pod, json!({ "ownerReferences": owners })).await?;
        }
        Ok(())
    }

    /// Makes the claims' owners match `whenDeleted`, and records what a later cluster must know about them.
    async fn update_claims(&self) -> Result<(), Failure> {
        let origin = origin::of_data(self.cluster, self.observed);
        for (number, Found { state: claim, .. }) in
            self.observed.claims.iter().filter(|(_, it)| !it.state.claim.deleting)
        {
            let owners = objects::data_owners(self.cluster, &claim.owners);
            let node = self.observed.scheduling.get(number).and_then(|pod| pod.node.clone());
            let node = node.filter(|node| claim.claim.bound && claim.last_node.as_ref() != Some(node));
            let size = (!claim.has_size).then(|| claim.request.to_string());
            let running = self.instance(*number).filter(|it| it.is(Phase::Running)).and_then(|it| it.report.as_ref());
            let options = running.map(|it| immutable(&it.config)).filter(|it| claim.immutable.as_ref() != Some(it));
            let annotations = [
                (objects::ANNOTATION_NODE, node),
                (objects::ANNOTATION_SIZE, size),
                (objects::ANNOTATION_IMMUTABLE, options.map(|options| json!(options).to_string())),
            ];
            let mut annotations = BTreeMap::from_iter(annotations.into_iter().filter(|(_, value)| value.is_some()));
            if claim.retained.is_none() && claim.origin != origin {
                annotations.insert(objects::ANNOTATION_ORIGIN, origin.clone());
            }
            if owners != claim.owners || !annotations.is_empty() {
                let metadata =
                    json!({ "ownerReferences": owners, "annotations": annotations, "resourceVersion": claim.version });
                self.patch_claim(*number, json!({ "metadata": metadata })).await?;
            }
        }
        Ok(())
    }

    async fn retain(&self, number: u32, reason: &str) -> Result<(), CallError> {
        let records = &self.resources.objects.records;
        let expiry = self
            .instance(number)
            .and_then(|it| retained::expiry(self.cluster, self.state, it, records, Timestamp::now()));
        let annotations = json!({
            objects::ANNOTATION_RETAINED: reason,
            objects::ANNOTATION_DELETE_AFTER: expiry.map(|time| format!("{time:.0}")),
        });
        self.patch_claim(number, json!({ "metadata": { "annotations": annotations } })).await
    }

    /// Creates a pod on a node with the CPU architecture of the other instances, which `CLONE INSTANCE` requires.
    async fn create_pod(&self, number: u32) -> Result<(), Failure> {
        let mut pod = self.builder(self.revision(number))?.instance(number);
        if let Some(architecture) = self.nodes.architecture(&self.state.instances) {
            architecture::require(pod.spec.get_or_insert_default(), architecture);
        }
        Ok(self.create("create a pod", &pod).await?)
    }

    /// Deletes a pod. If its server works and is to run again, the next pod must first pass admission in a dry run.
    async fn delete_pod(&self, number: u32) -> Result<(), Failure> {
        if !self.cluster.spec.stopped && self.instance(number).is_some_and(Instance::works) {
            admission::check(&self.api(), &self.builder(self.revision(number))?.instance(number)).await?;
            self.check_leadership()?;
        }
        self.delete::<Pod, _>(self.observed.pods.get(&number)).await?;
        // A hung kubelet would leave the removed instance's `mysqld` running, as a replica that Baton no longer tracks.
        // Ask the instance manager to stop it.
        let removed = self.revision(number).is_none() && self.instance(number).is_some_and(|it| it.is(Phase::Running));
        if removed && let Err(error) = self.send(number, protocol::STOP, &()).await {
            tracing::debug!(%error, "failed to stop the server of a removed instance");
        }
        Ok(())
    }

    fn check_leadership(&self) -> Result<(), Failure> {
        check_leadership(self.shared)
    }

    /// Creates the first server, from the source or the repository if the spec names one.
    async fn bootstrap(&self, number: u32) -> Result<(), Failure> {
        let generated = self.accounts.ok_or_else(|| Failure::Transient("the accounts are not generated".to_owned()))?;
        if self.instance(number).is_some_and(|it| self.has_outdated_restore(it)) {
            return Err(Failure::Transient("the first pod was not created for this repository".to_owned()));
        }
        if let Some(instance) = self.instance(number)
            && Box::pin(standby::copy(self, instance)).await?
        {
            return Ok(());
        }
        let accounts = Accounts { ensure: generated.wanted(), drop: Vec::new() };
        match &self.cluster.restore {
            Some(wanted) => self.send(number, protocol::RESTORE, &Box::pin(wanted.order(self, accounts)).await?).await,
            None if self.cluster.status.restore.is_some() => {
                let message =
                    "the restored data is gone; delete the MysqlCluster, and apply it again with spec.restore";
                Err(Problem::new(Cause::RestoreFailed, message).into())
            }
            None if self.cluster.spec.init_sql.is_empty() => self.send(number, protocol::BOOTSTRAP, &accounts).await,
            None => {
                let scripts = Box::pin(init_sql::read(&self.shared.low_priority_client, self.cluster)).await?;
                self.send(number, protocol::INITIALIZE, &Initialize { accounts, scripts }).await
            }
        }
    }

    /// Sends a request to the manager of an instance.
    pub(super) async fn send(&self, number: u32, path: &str, body: &impl Serialize) -> Result<(), Failure> {
        let name = self.cluster.instance_name(number);
        let address = self.observed.pods.get(&number).and_then(|pod| pod.state.address.as_ref());
        let address = address.ok_or_else(|| Failure::Transient(format!("pod {name} has no address")))?;
        let response = self.managers.post::<Report>(address, path, body).await;
        response
            .map(drop)
            .map_err(|error| Failure::Transient(format!("request {path} to the manager of {name} failed: {error}")))
    }

    pub(super) fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self) -> Api<K> {
        Api::namespaced(self.shared.low_priority_client.clone(), &self.cluster.key.namespace)
    }

    fn instance(&self, number: u32) -> Option<&Instance> {
        self.state.instances.iter().find(|instance| instance.number == number)
    }

    fn revision(&self, number: u32) -> Option<&RevisionStatus> {
        let name = self.cluster.instance_name(number);
        let instance = self.cluster.status.instances.iter().find(|instance| instance.name == name)?;
        self.cluster.rollout.revisions.iter().find(|revision| Some(&revision.name) == instance.revision.as_ref())
    }

    fn builder<'a>(&'a self, revision: Option<&'a RevisionStatus>) -> Result<PodBuilder<'a>, Failure> {
        Ok(PodBuilder::new(self.cluster, self.settings, required(revision)?)?)
    }

    async fn create<K>(&self, what: &'static str, object: &K) -> Result<(), CallError>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned,
    {
        Box::pin(call(what, self.api::<K>().create(&PostParams::default(), object))).await.map(drop)
    }

    /// Deletes exactly the object that was observed, with its normal grace period.
    async fn delete<K, T>(&self, found: Option<&Found<T>>) -> Result<(), CallError>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
    {
        let Some(found) = found else { return Ok(()) };
        let params = DeleteParams::default()
            .preconditions(Preconditions { uid: Some(found.uid.clone()), resource_version: None });
        match Box::pin(call("delete a pod or claim", self.api::<K>().delete(&found.name, &params))).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    /// Merges `metadata` into that of exactly the pod that was observed.
    pub(super) async fn patch_pod(
        &self,
        what: &'static str,
        pod: &Found<state::Pod>,
        mut metadata: Value,
    ) -> Result<(), CallError> {
        metadata["uid"] = json!(pod.uid);
        let patch = Patch::Merge(json!({ "metadata": metadata }));
        Box::pin(call(what, self.api::<Pod>().patch_metadata(&pod.name, &PatchParams::default(), &patch)))
            .await
            .map(drop)
    }

    /// Sets an annotation on a `MysqlFailover`.
    pub(super) async fn annotate(&self, record: &MysqlFailover, key: &str, value: &str) -> Result<(), CallError> {
        let (api, name, params) = (self.api::<MysqlFailover>(), record.name_any(), PatchParams::default());
        let patch = Patch::Merge(json!({ "metadata": { "uid": record.uid(), "annotations": { key: value } } }));
        Box::pin(call("annotate a MysqlFailover", api.patch_metadata(&name, &params, &patch))).await.map(drop)
    }

    async fn patch_claim(&self, number: u32, mut patch: Value) -> Result<(), CallError> {
        let Some(claim) = self.observed.claims.get(&number) else { return Ok(()) };
        patch["metadata"]["uid"] = json!(claim.uid);
        let (api, params, patch) = (self.api::<PersistentVolumeClaim>(), PatchParams::default(), Patch::Merge(patch));
        Box::pin(call("update a PersistentVolumeClaim", api.patch(&claim.name, &params, &patch))).await.map(drop)
    }

    async fn expand(
        &self,
        step: &Step,
        number: u32,
        bytes: u64,
        fixed_size: &mut BTreeSet<String>,
    ) -> Result<(), Failure> {
        // A user may have enlarged the claim further, and its storage request cannot shrink.
        let request = self.observed.claims.get(&number).map_or(0, |claim| claim.state.request).max(bytes);
        let patch = json!({
            "metadata": { "annotations": { objects::ANNOTATION_SIZE: bytes.to_string() } },
            "spec": { "resources": { "requests": { "storage": Quantity::of_bytes(request) } } },
        });
        match self.patch_claim(number, patch).await {
            Ok(()) => self.announce(step),
            // The operator may not read StorageClasses, so this refusal is how it learns that the class cannot expand.
            Err(error) if Denial::of(&error) == Some(Denial::NoExpansion) => {
                fixed_size.extend(self.observed.claims.get(&number).map(|claim| claim.uid.clone()));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn clone_request(&self, donor: &ServerAddr) -> Result<CloneRequest, Failure> {
        let desired = self.resources.desired.as_ref();
        let connect =
            &desired.ok_or_else(|| Failure::Transient("the cluster's accounts are not known".to_owned()))?.connect;
        let at_donor =
            |instance: &&Instance| instance.pod.as_ref().is_some_and(|pod| pod.address.as_ref() == Some(donor));
        let instance = self.state.instances.iter().find(at_donor);
        let unknown = || Failure::Transient(format!("the manager of the donor {donor} does not respond"));
        let inherited =
            instance.map(|it| it.report.as_ref().map(|report| report.inherited.clone()).ok_or_else(unknown));
        let mut request = CloneRequest { inherited: inherited.transpose()?, ..connect.login(donor) };
        // `CLONE INSTANCE` does not accept IPv6 addresses.
        if let Some(name) = request.tls_name.as_ref().filter(|_| donor.host().contains(':')) {
            request.donor = format!("{name}:{}", donor.port());
        }
        Ok(request)
    }

    /// Logs a completed step, and publishes it as an Event.
    fn announce(&self, step: &Step) {
        let (number, reason, note) = match step {
            Step::Check | Step::CreateClaim(_) | Step::MarkData(..) | Step::SwitchOver(_) => return,
            Step::Expand(number, bytes) => {
                (number, "VolumeExpanding", format!("requested a volume of {}", Quantity::of_bytes(*bytes)))
            }
            Step::RetainClaim(number, reason) => {
                (number, "ClaimRetained", format!("kept the claim of the removed instance: {reason}"))
            }
            Step::DeleteClaim(number) => {
                (number, "ClaimDeleted", "deleted the claim, which has nothing that the primary lacks".into())
            }
            Step::CreatePod(number) => (number, "PodCreated", "created the pod".to_owned()),
            Step::DeletePod(number, reason) => (number, "PodDeleted", format!("deleted the pod, because {reason}")),
            Step::Bootstrap(number) if self.cluster.status.standby.as_ref().is_some_and(model::is_read_only) => {
                (number, "Copying", "copying the source for the cluster's first server".to_owned())
            }
            Step::Bootstrap(number) if restore::is_wanted(self.cluster) => {
                (number, "Restoring", "reading the repository for the cluster's first server".to_owned())
            }
            Step::Bootstrap(number) => (number, "Bootstrapping", "creating the cluster's first server".to_owned()),
            Step::Clone(number, donor) => (number, "Cloning", format!("cloning the data of {donor}")),
            Step::Configure(number) => (number, "Configured", "applied the changed options".to_owned()),
        };
        let instance = self.cluster.instance_name(*number);
        let event = InstanceStep { cluster: &self.cluster.key, instance: &instance, reason, note: &note };
        publish::event(self.shared, self.cluster, &event);
    }
}

fn required(revision: Option<&RevisionStatus>) -> Result<&RevisionStatus, Failure> {
    revision.ok_or_else(|| Failure::Transient("the instance has no revision".to_owned()))
}
