//! Validates `spec.instances`, and converts it for the planner. Performs no IO.

use k8s_openapi::api::core::v1::PodTemplateSpec;
use kube::ResourceExt;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::{containers, options, restore, standby};
use crate::{
    controllers::model::{digest, key_of},
    core::{
        instances::{
            cause::{Cause, Problem},
            nodes,
            protocol::METRICS_PORT,
            settings,
            state::{Revision, Spec},
        },
        model::id::ClusterKey,
    },
    v1alpha1::{
        MysqlCluster, MysqlClusterStatus,
        mysql_cluster::{
            DurabilityMode, Instances,
            instances::{
                PrimaryUpdate, names,
                status::{RevisionStatus, RolloutStatus},
            },
        },
        quantity::Quantity,
    },
};

/// Smallest volume, in bytes. A clone needs room for a temporary server and for the copy.
const SIZE_MIN: u64 = 512 << 20;
/// Maximum size of all options together, in bytes. They are passed in one environment variable.
const CONFIG_MAX: usize = 32 * 1024;
/// Maximum size of the PodTemplate as JSON, in bytes. Each revision in the status has a copy.
const TEMPLATE_MAX: usize = 32 * 1024;

/// A `MysqlCluster` with instances, as it was just read.
#[derive(Debug, Clone)]
pub(super) struct Cluster {
    pub(super) key: ClusterKey,
    pub(super) uid: String,
    /// The object, with the names of its generated Secrets and Services filled in.
    pub(super) object: MysqlCluster,
    pub(super) spec: Instances,
    pub(super) restore: Option<restore::Wanted>,
    /// `spec.standby` or `spec.import`.
    pub(super) source: Option<standby::source::Source>,
    pub(super) status: MysqlClusterStatus,
    pub(super) rollout: RolloutStatus,
    /// Whether the user has named a Secret with existing accounts.
    pub(super) has_credentials: bool,
    /// Warnings about the running instances, for the status.
    pub(super) risks: Vec<String>,
    /// Whether the operator may read nodes.
    pub(super) sees_nodes: bool,
}

impl Cluster {
    /// Returns `None` if the cluster has no instances.
    pub(super) fn new(mut object: MysqlCluster) -> Option<Self> {
        let (key, status) = (key_of(&object), object.status.take().unwrap_or_default());
        let credentials = &object.spec.credentials;
        Some(Self {
            has_credentials: !credentials.is_unset() && credentials.secret_name != names::operator_secret(&key.name),
            key,
            restore: restore::Wanted::of(&object, &status),
            source: standby::source::Source::of(&object.spec),
            risks: Vec::new(),
            sees_nodes: false,
            uid: object.uid().unwrap_or_default(),
            spec: object.spec.instances.clone()?,
            rollout: status.rollout.clone().unwrap_or_default(),
            status,
            object: object.with_generated_names(),
        })
    }

    pub(super) fn port(&self) -> u16 {
        self.object.spec.port
    }

    pub(super) fn annotation(&self, name: &str) -> Option<&String> {
        self.object.annotations().get(name)
    }

    pub(super) fn instance_name(&self, number: u32) -> String {
        names::instance(&self.key.name, number)
    }

    /// Returns the DNS name of an instance, or a wildcard for all if `instance` is `*`.
    pub(super) fn dns_name(&self, instance: &str) -> String {
        format!("{instance}.{}.{}.svc", names::instances_service(&self.key.name), self.key.namespace)
    }

    /// Returns the `server_id` of an instance. It is large, so that it does not collide with those of existing servers.
    pub(super) fn server_id(&self, number: u32) -> u32 {
        let hash = Sha256::digest(self.key.to_string());
        1_000_000_000 + u32::from(u16::from_be_bytes([hash[0], hash[1]])) * 10_000 + number % 10_000
    }

    /// Returns the number of semi-sync ACKs that the spec asks for.
    fn acks(&self) -> u32 {
        let durability = &self.object.spec.durability;
        if durability.mode == DurabilityMode::SemiSync { durability.acks.unwrap_or(1) } else { 0 }
    }

    /// Checks whether the eviction of any one instance would stop writes.
    pub(super) fn needs_every_instance(&self) -> bool {
        self.object.spec.has_only_instances()
            && nodes::needs_every_instance(self.spec.count as usize, self.acks() as usize)
    }

    /// Returns the revision that the spec describes.
    pub(super) fn target(&self, template: Option<&PodTemplateSpec>) -> Result<RevisionStatus, Problem> {
        let resources = self.spec.resources.clone().unwrap_or_else(containers::default_resources);
        let memory = resources.limits.get("memory").or_else(|| resources.requests.get("memory"));
        let mut amounts = resources.requests.iter().chain(&resources.limits);
        if let Some((name, amount)) = amounts.find(|(_, amount)| amount.amount().is_none()) {
            let message = format!("spec.instances.resources has {amount} for {name}; the amount must not be negative");
            return Err(Problem::new(Cause::InvalidSpec, message));
        }
        let mut given = Vec::new();
        for (name, value) in &self.spec.config {
            given.extend(options::text(name, value)?.map(|text| (name.clone(), text)));
        }
        let mut config = settings::validate(given, memory.and_then(Quantity::amount))?;
        if let Some(limit) = resources.limits.get("memory").and_then(Quantity::amount) {
            settings::bound_temporary_tables(&mut config, limit);
        }
        if json!(config).to_string().len() > CONFIG_MAX {
            return Err(Problem::new(Cause::InvalidConfig, "spec.instances.config is larger than 32 KiB"));
        }
        let pod_template = template.map(|template| json!(template).to_string());
        if pod_template.as_ref().is_some_and(|text| text.len() > TEMPLATE_MAX) {
            return Err(Problem::new(Cause::InvalidSpec, "the PodTemplate is larger than 32 KiB"));
        }
        // A GitOps tool may remove the restart annotation. Keep its last value, so that the removal restarts nothing.
        let last = || self.rollout.revisions.last()?.restart.clone();
        let restart =
            self.annotation(names::ANNOTATION_RESTART).map(|text| text.chars().take(128).collect()).or_else(last);
        let image = self.spec.image.clone();
        let metrics = self.spec.metrics;
        if metrics && template.is_some_and(uses_metrics_port) {
            let message =
                "spec.instances.metrics needs port 9104, which a container of the PodTemplate uses; remove one";
            return Err(Problem::new(Cause::InvalidSpec, message));
        }
        let mut pod_hash = digest(&json!([image, resources, template, restart]));
        if metrics {
            pod_hash = digest(&json!([pod_hash, "metrics"]));
        }
        if let Some(inputs) = standby::pods::inputs(self) {
            pod_hash = digest(&json!([pod_hash, inputs]));
        }
        Ok(RevisionStatus {
            name: digest(&json!([pod_hash, config])),
            pod_hash,
            image,
            version: None,
            config,
            resources,
            pod_template,
            restart,
            metrics,
        })
    }

    /// Converts the spec for the planner.
    pub(super) fn for_planner(&self, target: Result<Revision, Problem>, paused: bool) -> Spec {
        let storage = &self.spec.storage;
        let size = storage.size.amount().unwrap_or_default();
        Spec {
            count: self.spec.count as usize,
            target,
            standalone: self.object.spec.has_only_instances(),
            has_credentials: self.has_credentials,
            stopped: self.spec.stopped,
            paused: paused || self.object.spec.paused,
            manual: self.spec.update.primary == PrimaryUpdate::Manual,
            surge: self.spec.update.surge,
            acks: self.acks() as usize,
            size,
            grow_to: storage.grow_to.as_ref().and_then(Quantity::amount).unwrap_or_default().max(size),
            class: storage.class_name.clone(),
            replace_after_ms: self.spec.replace_after.as_ms(),
        }
    }

    /// Checks the number and the size of the instances. Baton adds and removes none while they are invalid.
    pub(super) fn validate(&self) -> Result<(), Problem> {
        let (count, storage) = (self.spec.count, &self.spec.storage);
        let size = storage.size.amount().unwrap_or_default();
        let message = match () {
            () if count == 0 => {
                "spec.instances.count must be at least 1; to stop the servers, set spec.instances.stopped"
            }
            () if self.object.spec.has_only_instances() && count <= self.acks() => {
                "spec.instances.count must be greater than spec.durability.acks"
            }
            () if size < SIZE_MIN => "spec.instances.storage.size must be at least 512Mi",
            () if storage.grow_to.as_ref().is_some_and(|limit| limit.amount() < Some(size)) => {
                "spec.instances.storage.growTo must not be smaller than size"
            }
            () => return Ok(()),
        };
        Err(Problem::new(Cause::InvalidSpec, message))
    }
}

fn uses_metrics_port(template: &PodTemplateSpec) -> bool {
    let containers =
        template.spec.iter().flat_map(|spec| spec.containers.iter().chain(spec.init_containers.iter().flatten()));
    let sidecars = containers.filter(|container| container.name != names::CONTAINER);
    sidecars
        .flat_map(|container| container.ports.iter().flatten())
        .any(|port| port.container_port == i32::from(METRICS_PORT))
}

/// Names the settings in which two revisions differ. All but `config` need new pods.
pub(super) fn differences(old: &RevisionStatus, new: &RevisionStatus) -> Vec<&'static str> {
    let RevisionStatus { image, config, resources, pod_template, restart, metrics, name: _, pod_hash: _, version: _ } =
        new;
    let settings = [
        ("image", *image != old.image),
        ("config", *config != old.config),
        ("resources", *resources != old.resources),
        ("PodTemplate", *pod_template != old.pod_template),
        ("restart annotation", *restart != old.restart),
        ("metrics", *metrics != old.metrics),
    ];
    settings.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
}

/// Converts a stored revision for the planner.
pub(super) fn revision(stored: &RevisionStatus) -> Revision {
    Revision {
        name: stored.name.clone(),
        pod_hash: stored.pod_hash.clone(),
        image: stored.image.clone(),
        config: stored.config.clone(),
        version: stored.version.as_ref().and_then(|text| text.parse().ok()),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::Value;

    use super::*;

    /// Returns the cluster `prod/shop` with `more` merged into the shortest `spec.instances`.
    pub(in super::super) fn cluster(more: &Value) -> Cluster {
        let mut instances = json!({ "image": "mysql:8.4", "storage": { "size": "20Gi" } });
        json_patch::merge(&mut instances, more);
        let metadata = json!({ "name": "shop", "namespace": "prod", "uid": "1" });
        let object = json!({ "metadata": metadata, "spec": { "instances": instances } });
        Cluster::new(serde_json::from_value(object).unwrap()).unwrap()
    }

    /// A different hash would make an upgrade of the operator restart every database.
    #[test]
    fn hashes_of_a_spec_never_change() {
        let target = cluster(&json!({})).target(None).unwrap();
        let text = r#"["mysql:8.4",{"requests":{"cpu":"100m","memory":"512Mi"}},null,null]"#;
        assert_eq!(target.pod_hash, data_encoding::HEXLOWER.encode(&Sha256::digest(text)[..5]));
    }

    #[test]
    fn options_change_the_revision_but_not_the_pod() {
        let plain = cluster(&json!({})).target(None).unwrap();
        let tuned =
            cluster(&json!({ "config": { "max-connections": 500, "slow_query_log": true } })).target(None).unwrap();
        assert!(plain.pod_hash == tuned.pod_hash && plain.name != tuned.name);
        assert_eq!(json!(tuned.config), json!({ "max_connections": "500", "slow_query_log": "ON" }));
        assert_eq!(
            cluster(&json!({ "config": { "sql_mode": ["a"] } })).target(None).unwrap_err().cause,
            Cause::InvalidConfig
        );
    }

    #[test]
    fn memory_limit_bounds_temporary_tables_unless_the_user_does() {
        let bound = |config: Value| {
            let target =
                cluster(&json!({ "resources": { "limits": { "memory": "1Gi" } }, "config": config })).target(None);
            target.unwrap().config["temptable_max_ram"].clone()
        };
        assert_eq!([bound(json!({})), bound(json!({ "temptable-max-ram": "1G" }))], ["67108864", "1G"]);
    }

    #[test]
    fn revision_keeps_its_template_up_to_the_limit() {
        let template = |bytes| {
            serde_json::from_value(json!({ "metadata": { "annotations": { "a": "x".repeat(bytes) } } })).unwrap()
        };
        let (cluster, small) = (cluster(&json!({})), template(10));
        let stored = cluster.target(Some(&small)).unwrap().pod_template.unwrap();
        assert_eq!(serde_json::from_str::<PodTemplateSpec>(&stored).unwrap(), small);
        assert!(cluster.target(Some(&template(TEMPLATE_MAX))).unwrap_err().message.contains("32 KiB"));
    }

    #[test]
    fn removing_the_restart_annotation_restarts_nothing() {
        let mut cluster = cluster(&json!({}));
        cluster.object.annotations_mut().insert(names::ANNOTATION_RESTART.to_owned(), "now".to_owned());
        let requested = cluster.target(None).unwrap();
        cluster.rollout.revisions.push(requested.clone());
        cluster.object.annotations_mut().clear();
        assert_eq!(cluster.target(None).unwrap(), requested);
    }

    #[test]
    fn impossible_counts_and_sizes_are_refused() {
        for more in
            [json!({ "count": 0 }), json!({ "storage": { "size": 20 } }), json!({ "storage": { "growTo": "1Gi" } })]
        {
            assert_eq!(cluster(&more).validate().unwrap_err().cause, Cause::InvalidSpec, "{more}");
        }
        assert_eq!(cluster(&json!({ "count": 1 })).validate(), Ok(()));
    }
}
