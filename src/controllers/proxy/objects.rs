//! Maintains the Secret, the Deployment and the PodDisruptionBudget of a cluster's proxy.

use std::fmt::{Debug, Display};

use k8s_openapi::{
    ByteString, NamespaceResourceScope,
    api::{
        apps::v1::Deployment,
        core::v1::{PodTemplateSpec, Secret},
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, PostParams},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{CLOSING, DRAIN_MAX_S, NOTICE, STORED_ASSIGNMENT};
use crate::{
    controllers::{
        control::{Managers, issuer::new_identity},
        instances::{InstanceSettings, containers},
        model::{Problem, digest},
        routing::services::selector::proxy_labels as labels,
        shared::Shared,
    },
    core::{
        instances::protocol::{CONTROL_PORT, READINESS_PORT},
        model::id::ClusterKey,
    },
    k8s::{
        apply::{apply, owned_by},
        deadline::call,
        jobs::pod::{mount, secret_volume},
        restored::{LABEL_EXCLUDE, is_orphan},
    },
    v1alpha1::{
        mysql_cluster::{
            MYSQL_PORT,
            instances::Resources,
            proxy::{ProxySettings, READ_PORT, proxy_name},
        },
        quantity::Quantity,
    },
};

/// Annotation with a hash of the spec that Baton has applied.
const ANNOTATION_HASH: &str = "mysql.baton.dev/spec-hash";
/// Annotation on the pods with a hash of their template. The image is no part of it, so an upgrade restarts no proxy.
const ANNOTATION_POD_HASH: &str = "mysql.baton.dev/pod-hash";
/// Annotation that `kubectl rollout restart` puts on the template.
const ANNOTATION_RESTARTED: &str = "kubectl.kubernetes.io/restartedAt";
/// Default of `replicas`.
pub(super) const REPLICAS: u32 = 2;

fn problem(category: &str, message: impl Display) -> Problem {
    Problem { category: category.to_owned(), message: message.to_string() }
}

fn not_applied(error: impl Display) -> Problem {
    problem("ProxyNotApplied", error)
}

/// The objects of one cluster's proxy.
pub(super) struct Objects<'a> {
    pub(super) shared: &'a Shared,
    pub(super) key: &'a ClusterKey,
    pub(super) uid: &'a str,
}

/// A kind of these objects.
trait Kind:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned
{
}

impl<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned> Kind
    for K
{
}

impl Objects<'_> {
    fn api<K: Kind>(&self) -> Api<K> {
        Api::namespaced(self.shared.client.clone(), &self.key.namespace)
    }

    fn name(&self) -> String {
        proxy_name(&self.key.name)
    }

    fn secret_name(&self) -> String {
        format!("{}-tls", self.name())
    }

    fn metadata(&self, name: String) -> ObjectMeta {
        let (namespace, owner) = (Some(self.key.namespace.clone()), owned_by(self.key, self.uid));
        let labels = Some(labels(&self.key.name));
        ObjectMeta { name: Some(name), namespace, labels, owner_references: Some(vec![owner]), ..ObjectMeta::default() }
    }

    /// Reads an object. It is an error if the object belongs to someone else.
    async fn own<K: Kind>(&self, name: &str) -> Result<Option<K>, Problem> {
        let found: Option<K> =
            Box::pin(call("read an object of the proxy", self.api().get_opt(name))).await.map_err(not_applied)?;
        let is_own =
            |it: &K| it.owner_references().iter().any(|owner| owner.uid == self.uid) || is_orphan(it, &self.key.name);
        match found {
            Some(found) if !is_own(&found) => {
                let message = format!("{} {name} exists and does not belong to this cluster; delete it", K::kind(&()));
                Err(problem("NameConflict", message))
            }
            found => Ok(found),
        }
    }

    /// Returns the identity with which the operator and the proxies authenticate each other, and a hash of it. Creates it on
    /// first use.
    pub(super) async fn identity(&self) -> Result<(Managers, String), Problem> {
        let name = self.secret_name();
        let unusable = |error: &dyn ToString| {
            problem("ProxyNotApplied", format!("Secret {name} is unusable ({}); delete it", error.to_string()))
        };
        let secret = match self.own::<Secret>(&name).await? {
            Some(found) => found,
            None => {
                let content = new_identity().map_err(|error| unusable(&error))?;
                let data = Some(content.into_iter().map(|(key, value)| (key, ByteString(value.into()))).collect());
                let secret = Secret { metadata: self.metadata(name.clone()), data, ..Secret::default() };
                call("create the proxy's Secret", self.api().create(&PostParams::default(), &secret))
                    .await
                    .map_err(not_applied)?
            }
        };
        let value = |key: &str| secret.data.as_ref().and_then(|data| data.get(key)).map_or(&[][..], |it| &it.0);
        let identity =
            Managers::new(value("ca.crt"), value("tls.crt"), value("tls.key")).map_err(|error| unusable(&error))?;
        Ok((identity, digest(&json!(value("ca.crt")))))
    }

    /// Stores an assignment in the Secret, which the pods mount.
    pub(super) async fn store(&self, assignment: &[u8]) -> Result<(), Problem> {
        let name = self.secret_name();
        let mut secret: Secret =
            self.own(&name).await?.ok_or_else(|| not_applied(format!("Secret {name} is missing")))?;
        let stored =
            secret.data.get_or_insert_default().insert(STORED_ASSIGNMENT.to_owned(), ByteString(assignment.into()));
        if stored.is_none_or(|stored| stored.0 != assignment) {
            // In a restored copy of the namespace, the assignment would lead clients to the original servers.
            secret.labels_mut().insert(LABEL_EXCLUDE.to_owned(), "true".to_owned());
            let (api, params) = (self.api(), PostParams::default());
            call("update the proxy's Secret", api.replace(&name, &params, &secret)).await.map_err(not_applied)?;
        }
        Ok(())
    }

    /// Creates or updates the Deployment and the PodDisruptionBudget. Returns the image of the pods.
    pub(super) async fn ensure(&self, spec: &ProxySettings, pods: &InstanceSettings) -> Result<String, Problem> {
        let found = self.own::<Deployment>(&self.name()).await?;
        let mut template = self.template(spec, pods);
        let image = keep_image(&mut template, found.as_ref().map(|it| &it.spec.template), &pods.image);
        let (selector, replicas) =
            (json!({ "matchLabels": labels(&self.key.name) }), spec.replicas.unwrap_or(REPLICAS));
        // A proxy is replaced only after its successor has been in the Service for a moment.
        let strategy = json!({ "rollingUpdate": { "maxUnavailable": 0, "maxSurge": 1 } });
        let deployment = json!({
            "replicas": replicas, "revisionHistoryLimit": 1, "minReadySeconds": 2, "selector": selector,
            "strategy": strategy, "template": template,
        });
        let is_scaled = found.as_ref().is_some_and(|it| it.spec.replicas != replicas.try_into().ok());
        self.apply(found.filter(|_| !is_scaled), &deployment).await?;
        let budget = json!({ "maxUnavailable": 1, "selector": selector, "unhealthyPodEvictionPolicy": "AlwaysAllow" });
        self.apply(self.own::<PodDisruptionBudget>(&self.name()).await?, &budget).await?;
        Ok(image)
    }

    async fn apply<K: Kind>(&self, found: Option<K>, spec: &Value) -> Result<(), Problem> {
        let (hash, mut metadata) = (digest(spec), self.metadata(self.name()));
        let is_current =
            |it: &K| it.annotations().get(ANNOTATION_HASH) == Some(&hash) && !it.owner_references().is_empty();
        if found.as_ref().is_some_and(is_current) {
            return Ok(());
        }
        metadata.annotations = Some([(ANNOTATION_HASH.to_owned(), hash)].into());
        let object: K = serde_json::from_value(json!({ "metadata": metadata, "spec": spec }))
            .map_err(|error| problem("ProxyNotApplied", error))?;
        Box::pin(apply(&self.api(), &self.name(), "apply an object of the proxy", &object))
            .await
            .map(drop)
            .map_err(not_applied)
    }

    /// Deletes the Deployment and the PodDisruptionBudget. The pods need the Secret until they have drained.
    pub(super) async fn remove(&self) -> Result<(), Problem> {
        self.delete::<Deployment>().await?;
        self.delete::<PodDisruptionBudget>().await
    }

    async fn delete<K: Kind>(&self) -> Result<(), Problem> {
        match self.own::<K>(&self.name()).await {
            Ok(Some(_)) => {
                let (api, name, params) = (self.api::<K>(), self.name(), DeleteParams::default());
                Box::pin(call("delete an object of the proxy", api.delete(&name, &params)))
                    .await
                    .map(drop)
                    .map_err(not_applied)
            }
            Err(found) if found.category != "NameConflict" => Err(found),
            _ => Ok(()),
        }
    }

    /// Builds the template of the pods, without its image.
    fn template(&self, spec: &ProxySettings, pods: &InstanceSettings) -> Value {
        let (control, labels) = (self.secret_name(), labels(&self.key.name));
        let drain_s = spec.drain_time.map(|time| time.as_ms().div_ceil(1000).clamp(NOTICE.as_secs(), DRAIN_MAX_S));
        let drain = drain_s.map(|seconds| format!("--drain-seconds={seconds}"));
        let read_port = (spec.include_replica_service == Some(true)).then_some(("mysql-read", READ_PORT));
        let read = read_port.map(|(_, port)| format!("--read-address=[::]:{port}"));
        let ports = [("mysql", MYSQL_PORT), ("control", CONTROL_PORT)].into_iter().chain(read_port);
        let container = json!({
            "name": "proxy",
            "args": Vec::from_iter(["proxy".to_owned()].into_iter().chain(drain).chain(read)),
            "imagePullPolicy": pods.pull_policy,
            "ports": Vec::from_iter(ports.map(|(name, port)| json!({ "name": name, "containerPort": port }))),
            "readinessProbe": { "httpGet": { "path": "/readyz", "port": READINESS_PORT }, "periodSeconds": 2, "timeoutSeconds": 2 },
            "resources": containers::resources(&resources(spec)),
            "securityContext": containers::context(),
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "volumeMounts": [mount("tls", "/etc/baton/tls", false), mount("manager-tls", "/etc/baton/manager-tls", false)],
        });
        let apart = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"].map(|key| {
            json!({ "weight": 100, "podAffinityTerm": { "labelSelector": { "matchLabels": labels }, "topologyKey": key } })
        });
        let mut metadata = ObjectMeta { labels: Some(labels), ..ObjectMeta::default() };
        self.shared
            .jobs
            .as_ref()
            .and_then(|jobs| jobs.setup.options.as_ref())
            .inspect(|options| options.add_metadata(&mut metadata));
        let certificate = spec.certificate_secret_name.as_ref().unwrap_or(&control);
        let pod = json!({
            "affinity": { "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": apart } },
            "automountServiceAccountToken": false,
            "containers": [container],
            "enableServiceLinks": false,
            "imagePullSecrets": Vec::from_iter(pods.pull_secrets.iter().map(|name| json!({ "name": name }))),
            "nodeSelector": spec.node_selector,
            "securityContext": containers::pod_context(pods),
            "terminationGracePeriodSeconds": drain_s.unwrap_or(NOTICE.as_secs()) + CLOSING.as_secs() + 5,
            "tolerations": spec.tolerations,
            "volumes": [secret_volume("tls", certificate), secret_volume("manager-tls", &control)],
        });
        json!({ "metadata": metadata, "spec": pod })
    }
}

fn resources(spec: &ProxySettings) -> Resources {
    let amounts = |cpu: &str, memory: &str| {
        [("cpu", cpu), ("memory", memory)].map(|(name, it)| (name.into(), Quantity(it.into()))).into()
    };
    match spec.resources.clone() {
        Some(given) => Resources { requests: given.requests, limits: given.limits },
        None => Resources { requests: amounts("100m", "128Mi"), limits: amounts("4", "1Gi") },
    }
}

/// Sets the image of `template`, and returns it. That is the image of the `running` template unless the pods restart anyway.
fn keep_image(template: &mut Value, running: Option<&PodTemplateSpec>, newest: &str) -> String {
    let annotation = |name| running?.metadata.as_ref()?.annotations.as_ref()?.get(name);
    let hash = digest(&json!([template, annotation(ANNOTATION_RESTARTED)]));
    let kept = running.filter(|_| annotation(ANNOTATION_POD_HASH) == Some(&hash));
    let image = kept.and_then(|it| it.spec.as_ref()?.containers.first()?.image.as_deref()).unwrap_or(newest);
    template["metadata"]["annotations"][ANNOTATION_POD_HASH] = json!(hash);
    template["spec"]["containers"][0]["image"] = json!(image);
    image.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_image_waits_for_a_change_of_the_pods_or_a_restart() {
        let template = |cpu: u32| json!({ "metadata": {}, "spec": { "containers": [{ "name": "proxy", "workingDir": cpu.to_string() }] } });
        let mut running = template(1);
        keep_image(&mut running, None, "baton:1");
        let next = |cpu, running: &Value| {
            keep_image(&mut template(cpu), serde_json::from_value(running.clone()).ok().as_ref(), "baton:2")
        };
        assert_eq!([next(1, &running), next(2, &running)], ["baton:1", "baton:2"]);
        running["metadata"]["annotations"][ANNOTATION_RESTARTED] = json!("2027-01-05T09:30:00Z");
        assert_eq!(next(1, &running), "baton:2");
    }
}
