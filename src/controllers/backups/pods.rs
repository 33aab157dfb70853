//! Builds the archiver's Deployment and the Job of a backup. Performs no IO.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, DeploymentSpec},
        batch::v1::{Job, JobSpec, PodFailurePolicy, PodFailurePolicyOnPodConditionsPattern, PodFailurePolicyRule},
        core::v1::{
            Container, ContainerPort, EphemeralVolumeSource, LocalObjectReference, PersistentVolumeClaimSpec,
            PersistentVolumeClaimTemplate, PodSpec, PodTemplateSpec, SecurityContext, Volume,
            VolumeResourceRequirements,
        },
    },
    apimachinery::pkg::{
        api::resource::Quantity as KubernetesQuantity,
        apis::meta::v1::{LabelSelector, ObjectMeta},
    },
};
use kube::{Api, Client, Resource, ResourceExt, core::NamespaceResourceScope};
use serde_json::json;

use super::{task::Task, timeout};
use crate::{
    backup::protocol::Sources,
    controllers::{
        instances::{InstanceSettings, containers, template},
        model::repository,
    },
    core::instances::{protocol::CONTROL_PORT, settings},
    k8s::jobs::{
        self,
        options::PodOptions,
        pod::{mount, secret_volume, text},
    },
    v1alpha1::{
        LABEL_CLUSTER, MysqlBackup, MysqlCluster,
        mysql_backup::Verify,
        mysql_cluster::{
            Backup,
            backup::archiver_name,
            instances::{Resources, names, status::RevisionStatus},
        },
        quantity::Quantity,
    },
};

/// Label on the pods of this controller: `archiver` or `backup`.
pub(super) const LABEL_COMPONENT: &str = "mysql.baton.dev/component";
/// Value of [`LABEL_COMPONENT`].
pub(super) const ARCHIVER: &str = "archiver";
/// `backoffLimit` of a backup Job. Each retry starts the backup from the beginning.
const RETRIES: i32 = 2;
/// Time for which Kubernetes keeps a failed Job with its logs and its volume, in seconds.
const KEEP_S: i32 = 3600;
/// Time before a Job's deadline at which its restore test gives up, so that the pod can still report its result.
const REPORT_TIME: SignedDuration = SignedDuration::from_secs(20);
/// Time in which the archiver can upload the last transactions of a cluster that is deleted, in seconds.
const ARCHIVER_GRACE_S: i64 = 60;

/// The inputs of the archiver's pod and of the backup pods.
pub(super) struct Builder<'a> {
    pub(super) cluster: &'a MysqlCluster,
    pub(super) spec: &'a Backup,
    pub(super) settings: &'a InstanceSettings,
    /// The administrator's labels and annotations for Job pods.
    pub(super) options: Option<&'a PodOptions>,
}

/// Returns the name of the Secret with which the operator and the pods authenticate each other.
pub(super) fn secret_name(cluster: &str) -> String {
    format!("{}-tls", archiver_name(cluster))
}

pub(super) fn job_name(backup: &MysqlBackup) -> String {
    jobs::name(&backup.uid().unwrap_or_default(), &backup.name_any(), "backup")
}

/// Returns the metadata of an object of `cluster` that is deleted with `owner`.
pub(super) fn metadata(name: String, cluster: &str, owner: &impl Resource<DynamicType = ()>) -> ObjectMeta {
    let mut owners: Vec<_> = owner.controller_owner_ref(&()).into_iter().collect();
    // `blockOwnerDeletion` would need RBAC permission on the owner's `finalizers` subresource.
    owners.iter_mut().for_each(|reference| reference.block_owner_deletion = None);
    ObjectMeta {
        name: Some(name),
        namespace: owner.meta().namespace.clone(),
        labels: Some([(LABEL_CLUSTER.to_owned(), cluster.to_owned())].into()),
        owner_references: Some(owners),
        ..ObjectMeta::default()
    }
}

/// Returns the API for the objects of one kind in the namespace of `neighbor`.
pub(super) fn api<K>(client: &Client, neighbor: &impl ResourceExt) -> Api<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
{
    Api::namespaced(client.clone(), &neighbor.namespace().unwrap_or_default())
}

/// Checks whether an object was made for `owner`, and not by a user or for an earlier object of that name.
pub(super) fn is_owned(object: &impl ResourceExt, owner: &impl ResourceExt) -> bool {
    object.owner_references().iter().any(|reference| Some(&reference.uid) == owner.meta().uid.as_ref())
}

/// Returns the `podFailurePolicy` with which an evicted pod does not count toward the Job's `backoffLimit`.
fn ignore_evictions() -> PodFailurePolicy {
    let evicted = PodFailurePolicyOnPodConditionsPattern {
        type_: "DisruptionTarget".to_owned(),
        status: Some("True".to_owned()),
    };
    let rule = PodFailurePolicyRule {
        action: "Ignore".to_owned(),
        on_pod_conditions: Some(vec![evicted]),
        on_exit_codes: None,
    };
    PodFailurePolicy { rules: vec![rule] }
}

impl Builder<'_> {
    pub(super) fn archiver(&self) -> Deployment {
        let amounts =
            |all: &[(&str, &str)]| all.iter().map(|(name, it)| ((*name).into(), Quantity((*it).into()))).collect();
        // The MySQL driver holds a few copies of one binary log event in memory, and a row can be as large as 1 GiB.
        let resources = Resources {
            requests: amounts(&[("cpu", "20m"), ("memory", "64Mi")]),
            limits: amounts(&[("cpu", "2"), ("memory", "4Gi")]),
        };
        let spool = self.given().volumes.into_iter().flatten().find(|volume| volume.name == "spool");
        let container = Container {
            name: ARCHIVER.to_owned(),
            image: Some(self.settings.image.clone()),
            image_pull_policy: self.settings.pull_policy.clone(),
            args: Some(vec!["job".to_owned(), "archive".to_owned()]),
            env: Some(vec![text("BATON_REPOSITORY_FILE", "/dev/shm/repository.json"), text("BATON_SPOOL_DIR", "/tmp")]),
            resources: Some(containers::resources(&resources)),
            volume_mounts: spool.as_ref().map(|volume| vec![mount(&volume.name, "/tmp", true)]),
            // `kubectl drain` refuses a pod with an `emptyDir`, so the archiver spools to the container's own file
            // system, unless the PodTemplate has a volume `spool`.
            security_context: Some(SecurityContext {
                read_only_root_filesystem: Some(spool.is_some()),
                ..containers::context()
            }),
            ..Container::default()
        };
        let mut template = self.template(ARCHIVER, container, spool.into_iter().collect());
        template.spec.get_or_insert_default().termination_grace_period_seconds = Some(ARCHIVER_GRACE_S);
        let selector = LabelSelector { match_labels: Some(self.labels(ARCHIVER)), match_expressions: None };
        let spec = DeploymentSpec {
            replicas: Some(1),
            revision_history_limit: Some(1),
            selector,
            template,
            ..Default::default()
        };
        let name = self.cluster.name_any();
        Deployment { metadata: metadata(archiver_name(&name), &name, self.cluster), spec, status: None }
    }

    /// Builds the Job of a `MysqlBackup`.
    pub(super) fn job(&self, backup: &MysqlBackup, task: &Task, sources: &Sources, now: Timestamp) -> Job {
        let (image, resources) = (self.image(sources), self.spec.resources.clone());
        let resources = resources.unwrap_or_else(containers::default_resources);
        let rate_mib = self.spec.max_rate.as_ref().and_then(Quantity::amount).map_or(0, |rate| (rate >> 20).max(1));
        let mut args =
            vec![format!("--name={}", backup.name_any()), format!("--image={image}"), format!("--rate-mib={rate_mib}")];
        args.extend(backup.spec.keep.then(|| "--keep".to_owned()));
        args.extend((backup.spec.verify == Verify::Restore).then(|| "--test".to_owned()));
        args.extend(task.argument());
        let limit = timeout::of_job(backup);
        args.extend(limit.map(|limit| format!("--deadline={}", now + (limit - REPORT_TIME))));
        let memory = resources.limits.get("memory").or_else(|| resources.requests.get("memory"));
        args.extend(
            settings::validate([], memory.and_then(Quantity::amount)).map(|it| format!("--mysql-config={}", json!(it))),
        );
        let container = Container {
            name: names::CONTAINER.to_owned(),
            image: Some(image),
            command: Some(containers::command("backup")),
            args: Some(args),
            resources: Some(containers::resources(&resources)),
            volume_mounts: Some(
                containers::mounts().into_iter().chain([mount("data", "/var/lib/mysql", true)]).collect(),
            ),
            ..Container::default()
        };
        let mut template =
            self.template("backup", container, containers::volumes().into_iter().chain([self.scratch()]).collect());
        let pod = template.spec.get_or_insert_default();
        pod.init_containers = Some(vec![containers::installer(self.settings, &resources)]);
        pod.restart_policy = Some("Never".to_owned());
        containers::move_to_data_volume(pod, &self.given());
        let spec = JobSpec {
            active_deadline_seconds: limit.map(|limit| limit.as_secs()),
            backoff_limit: Some(RETRIES),
            pod_failure_policy: Some(ignore_evictions()),
            ttl_seconds_after_finished: Some(KEEP_S),
            template,
            ..JobSpec::default()
        };
        Job { metadata: metadata(job_name(backup), &self.cluster.name_any(), backup), spec: Some(spec), status: None }
    }

    fn labels(&self, component: &str) -> BTreeMap<String, String> {
        [(LABEL_CLUSTER.to_owned(), self.cluster.name_any()), (LABEL_COMPONENT.to_owned(), component.to_owned())].into()
    }

    fn revisions(&self) -> &[RevisionStatus] {
        let rollout = self.cluster.status.as_ref().and_then(|status| status.rollout.as_ref());
        rollout.map(|rollout| rollout.revisions.as_slice()).unwrap_or_default()
    }

    /// Returns the MySQL image of a backup Job. The default is the image of the first donor that Baton runs, because
    /// `CLONE INSTANCE` needs the donor's release series.
    fn image(&self, sources: &Sources) -> String {
        let instances = self.cluster.status.as_ref().map(|status| status.instances.as_slice()).unwrap_or_default();
        let of_donor = sources.replicas.iter().chain(&sources.primary).find_map(|donor| {
            let instance = instances.iter().find(|it| it.address.as_ref() == Some(&donor.0.donor))?;
            Some(&self.revisions().iter().find(|it| Some(&it.name) == instance.revision.as_ref())?.image)
        });
        let of_spec = self.cluster.spec.instances.as_ref().map(|instances| &instances.image);
        self.spec.image.as_ref().or(of_donor).or(of_spec).cloned().unwrap_or_default()
    }

    /// Builds the volume into which the Job clones the data. It is deleted with the pod.
    fn scratch(&self) -> Volume {
        let storage = self.cluster.spec.instances.as_ref().map(|instances| &instances.storage);
        let largest = storage.map(|storage| storage.grow_to.as_ref().unwrap_or(&storage.size));
        let Some(size) = self.spec.scratch.size.as_ref().or(largest) else { return containers::empty_dir("data") };
        let requests = [("storage".to_owned(), KubernetesQuantity(size.0.clone()))].into();
        let spec = PersistentVolumeClaimSpec {
            access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
            resources: Some(VolumeResourceRequirements { requests: Some(requests), limits: None }),
            storage_class_name: self.spec.scratch.class_name.clone().or_else(|| storage?.class_name.clone()),
            ..PersistentVolumeClaimSpec::default()
        };
        let template = PersistentVolumeClaimTemplate { metadata: None, spec };
        let ephemeral = EphemeralVolumeSource { volume_claim_template: Some(template) };
        Volume { name: "data".to_owned(), ephemeral: Some(ephemeral), ..Volume::default() }
    }

    /// Returns the pod spec of the instances' PodTemplate.
    fn given(&self) -> PodSpec {
        let stored = self.revisions().last().and_then(|revision| revision.pod_template.as_deref());
        stored.and_then(|text| serde_json::from_str::<PodTemplateSpec>(text).ok()?.spec).unwrap_or_default()
    }

    /// Builds a pod that runs on the same nodes and as the same user as the instances. It copies the node selector, the
    /// tolerations, the image pull Secrets and the security context from their PodTemplate.
    fn template(&self, component: &str, mut container: Container, mut volumes: Vec<Volume>) -> PodTemplateSpec {
        let given = self.given();
        let port = ContainerPort { container_port: CONTROL_PORT.into(), ..ContainerPort::default() };
        container.ports = Some(vec![port]);
        container.security_context.get_or_insert_with(containers::context);
        container.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
        container.volume_mounts.get_or_insert_default().push(mount("manager-tls", "/etc/baton/manager-tls", false));
        volumes.push(secret_volume("manager-tls", &secret_name(&self.cluster.name_any())));
        let secrets = self.settings.pull_secrets.iter().map(|name| LocalObjectReference { name: name.clone() });
        let context = template::pod_context(containers::pod_context(self.settings), given.security_context);
        let mut pod = PodSpec {
            containers: vec![container],
            volumes: Some(volumes),
            image_pull_secrets: Some(given.image_pull_secrets.into_iter().flatten().chain(secrets).collect()),
            node_selector: given.node_selector,
            tolerations: given.tolerations,
            security_context: Some(context),
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            ..PodSpec::default()
        };
        let mut metadata = ObjectMeta { labels: Some(self.labels(component)), ..ObjectMeta::default() };
        repository::add_access(&self.spec.repository, true, &mut metadata, &mut pod);
        self.options.inspect(|options| options.add_metadata(&mut metadata));
        PodTemplateSpec { metadata: Some(metadata), spec: Some(pod) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// Returns the Job of a backup with a timeout of one hour, whose donor is `192.0.2.2:3306`. `more` is merged into
    /// the `MysqlCluster`.
    fn job(more: &Value) -> Value {
        let instances = json!({ "image": "mysql:9.7", "storage": { "size": "20Gi" } });
        let spec = json!({ "instances": instances, "backup": { "volume": { "claimName": "backups" } } });
        let mut cluster = json!({ "metadata": { "name": "shop" }, "spec": spec });
        json_patch::merge(&mut cluster, more);
        let cluster: MysqlCluster = serde_json::from_value(cluster).unwrap();
        let metadata = json!({ "name": "manual", "uid": "1" });
        let backup = json!({ "metadata": metadata, "spec": { "clusterName": "shop", "timeout": "1h" } });
        let backup: MysqlBackup = serde_json::from_value(backup).unwrap();
        let donor = json!({ "donor": "192.0.2.2:3306", "user": "", "password": "", "requireTls": false });
        let sources = json!({ "epoch": 1, "replicas": [donor], "incomplete": false, "cloning": false });
        let sources: Sources = serde_json::from_value(sources).unwrap();
        let settings = InstanceSettings {
            image: "baton".into(),
            pull_policy: None,
            pull_secrets: Vec::new(),
            platform_user: false,
        };
        let spec = cluster.spec.backup.as_ref().unwrap();
        let builder = Builder { cluster: &cluster, spec, settings: &settings, options: None };
        json!(builder.job(&backup, &Task::Backup, &sources, Timestamp::UNIX_EPOCH))
    }

    #[test]
    fn partial_security_context_of_the_template_keeps_the_restricted_defaults() {
        let template = json!({ "spec": { "containers": [], "securityContext": { "fsGroup": 7 } } }).to_string();
        let revision =
            json!({ "name": "a", "podHash": "", "image": "mysql:9.7", "resources": {}, "podTemplate": template });
        let rollout =
            json!({ "count": 1, "ready": "", "updated": 1, "selector": "", "lastNumber": 1, "revisions": [revision] });
        let context =
            job(&json!({ "status": { "rollout": rollout } }))["spec"]["template"]["spec"]["securityContext"].take();
        assert_eq!(json!([context["fsGroup"], context["runAsUser"], context["runAsNonRoot"]]), json!([7, 999, true]));
    }

    #[test]
    fn backup_during_an_upgrade_uses_the_image_of_its_donor() {
        let image = |more: &Value| job(more)["spec"]["template"]["spec"]["containers"][0]["image"].clone();
        let status = json!({
            "instances": [
                { "name": "shop-1", "membership": "Member", "state": "", "address": "192.0.2.1:3306", "revision": "b" },
                { "name": "shop-2", "membership": "Member", "state": "", "address": "192.0.2.2:3306", "revision": "a" },
            ],
            "rollout": {
                "count": 2, "ready": "", "updated": 1, "selector": "", "lastNumber": 2,
                "revisions": [
                    { "name": "a", "podHash": "", "image": "mysql:8.4", "resources": {} },
                    { "name": "b", "podHash": "", "image": "mysql:9.7", "resources": {} },
                ],
            },
        });
        assert_eq!(image(&json!({})), "mysql:9.7");
        assert_eq!(image(&json!({ "status": status })), "mysql:8.4");
        assert_eq!(image(&json!({ "status": status, "spec": { "backup": { "image": "own:8.4" } } })), "own:8.4");
    }

    #[test]
    fn scratch_volume_fits_the_largest_size_that_an_instance_can_grow_to() {
        let size = |spec: &Value| {
            let built = job(&json!({ "spec": spec }));
            let volumes = built["spec"]["template"]["spec"]["volumes"].as_array().unwrap();
            let data = volumes.iter().find(|volume| volume["name"] == "data").unwrap();
            data["ephemeral"]["volumeClaimTemplate"]["spec"]["resources"]["requests"]["storage"].clone()
        };
        let growing = json!({ "storage": { "growTo": "1Ti" } });
        assert_eq!(size(&json!({})), "20Gi");
        assert_eq!(size(&json!({ "instances": growing })), "1Ti");
        assert_eq!(size(&json!({ "instances": growing, "backup": { "scratch": { "size": "50Gi" } } })), "50Gi");
    }

    #[test]
    fn rate_limit_below_one_mebibyte_does_not_become_unlimited() {
        for (rate, expected) in [("512Ki", "--rate-mib=1"), ("50Mi", "--rate-mib=50")] {
            let built = job(&json!({ "spec": { "backup": { "maxRate": rate } } }));
            let args = built["spec"]["template"]["spec"]["containers"][0]["args"].as_array().unwrap();
            assert!(args.contains(&json!(expected)), "{args:?}");
        }
    }
}
