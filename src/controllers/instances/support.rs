//! The objects that a cluster's pods depend on: its Secrets, its headless Service and its PodDisruptionBudget.

use std::{fmt::Debug, time::Duration};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, Resource, ResourceExt, core::NamespaceResourceScope};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{accounts::Generated, certificates, failure::Failure, members, objects, spec::Cluster};
use crate::{
    controllers::{control::Managers, routing::services::leftover},
    core::instances::{cause::Problem, plan::Step},
    k8s::{
        apply::{apply, includes},
        deadline::call,
    },
    v1alpha1::mysql_cluster::instances::names,
};

/// Interval at which the objects are read again while the cluster does not change.
const REFRESH: Duration = Duration::from_secs(9);

/// The result of bringing the objects up to date.
#[derive(Clone)]
pub(super) struct Support {
    pub(super) managers: Managers,
    /// The generated accounts. `None` while the cluster also has servers that Baton does not run, whose accounts are
    /// used.
    pub(super) accounts: Option<Generated>,
    pub(super) certificate_expiry_s: Option<i64>,
    /// The first problem with any of these objects. The running servers keep their current certificate and accounts.
    pub(super) problem: Option<Problem>,
    /// Whether the Secret with the servers' certificate, which every pod mounts, exists and was created by Baton.
    pub(super) has_certificate: bool,
    inputs: Value,
    read_at: Instant,
}

impl Support {
    pub(super) fn is_current(&self, cluster: &Cluster) -> bool {
        self.inputs == inputs(cluster) && self.read_at.elapsed() < REFRESH
    }

    /// Checks whether a step may be executed. No pod may be created unless Baton created the Secret with the servers'
    /// certificate. Until then, no pod is deleted, bootstrapped or cloned either.
    pub(super) fn allows(&self, step: &Step) -> bool {
        self.has_certificate || matches!(step, Step::Expand(..) | Step::MarkData(..))
    }

    pub(super) async fn ensure(client: &Client, cluster: &Cluster) -> Result<Self, Failure> {
        if cluster.status.primary.is_none() {
            // An EndpointSlice that Velero has restored routes clients to the original cluster's servers. No engine
            // runs yet that would correct it.
            Box::pin(leftover::remove_restored(client, &cluster.key)).await?;
        }
        let secrets: Api<Secret> = Api::namespaced(client.clone(), &cluster.key.namespace);
        let (managers, mut problem) = (Box::pin(certificates::managers(&secrets, cluster)).await?, None);
        let certificate = noting(Box::pin(certificates::servers(&secrets, cluster)).await, &mut problem)?;
        let in_use = match certificate.clone() {
            None => {
                let stored = call("read a Secret", secrets.get_opt(&names::server_secret(&cluster.key.name))).await?;
                let own = stored.filter(|secret| objects::belongs_to(&secret.metadata, &cluster.key.name));
                own.as_ref().map(super::secrets::Content::of)
            }
            current => current,
        };
        let has_certificate = in_use.is_some();
        let ca = certificate.as_ref().map(|content| content.get("ca.crt"));
        let accounts = match cluster.object.spec.has_only_instances() {
            true => noting(Box::pin(Generated::ensure(&secrets, cluster, ca)).await, &mut problem)?,
            false => None,
        };
        noting(Box::pin(keep(client, cluster, objects::instances_service(cluster))).await, &mut problem)?;
        let budget = objects::disruption_budget(cluster, members::selector(&cluster.object));
        noting(Box::pin(keep(client, cluster, budget)).await, &mut problem)?;
        let certificate_expiry_s = in_use.as_ref().and_then(certificates::expiry_s);
        let (inputs, read_at) = (inputs(cluster), Instant::now());
        Ok(Self { managers, accounts, certificate_expiry_s, problem, has_certificate, inputs, read_at })
    }
}

fn inputs(cluster: &Cluster) -> Value {
    let requests =
        [names::ANNOTATION_ROTATE_PASSWORDS, names::ANNOTATION_RENEW_CERTIFICATE].map(|name| cluster.annotation(name));
    json!([cluster.object.metadata.generation, requests, objects::min_available(cluster)])
}

/// Stores a lasting failure in `problem`, unless that is already set.
fn noting<T>(result: Result<T, Failure>, problem: &mut Option<Problem>) -> Result<Option<T>, Failure> {
    match result {
        Err(Failure::Lasting(found)) => {
            problem.get_or_insert(found);
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// Applies an object if it is missing or differs. An object that Baton did not create is never changed.
async fn keep<K>(client: &Client, cluster: &Cluster, wanted: K) -> Result<(), Failure>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + Serialize + DeserializeOwned,
{
    let (api, name) = (Api::<K>::namespaced(client.clone(), &cluster.key.namespace), wanted.name_any());
    match call("read a Service or PodDisruptionBudget", api.get_opt(&name)).await? {
        Some(found) if !objects::belongs_to(found.meta(), &cluster.key.name) => {
            Err(objects::name_conflict(&found).into())
        }
        Some(found) if includes(&json!(found), &json!(wanted)) => Ok(()),
        _ => Ok(apply(&api, &name, "apply a Service or PodDisruptionBudget", &wanted).await.map(drop)?),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::spec::tests::cluster, *};
    use crate::{core::instances::cause::Cause, testing::api_server::ApiServer};

    #[tokio::test]
    async fn no_pod_mounts_a_certificate_that_baton_did_not_create() {
        let server = ApiServer::new();
        let ensure = async |more: Value| {
            let support = Box::pin(Support::ensure(&server.client(), &cluster(&more))).await.unwrap();
            let steps = [Step::CreatePod(1), Step::DeletePod(1, "update")];
            (support.problem.as_ref().map(|problem| problem.cause), steps.map(|step| support.allows(&step)))
        };
        let metadata = json!({ "name": "shop-server-tls", "namespace": "prod" });
        server.put("secrets", &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata }));
        let missing = json!({ "certificateSecretName": "missing" });
        assert_eq!(ensure(json!({})).await, (Some(Cause::NameConflict), [false; 2]));
        assert_eq!(ensure(missing.clone()).await, (Some(Cause::InvalidCertificate), [false; 2]));
        server.remove("secrets", "prod", "shop-server-tls");
        assert_eq!(ensure(json!({})).await, (None, [true; 2]));
        assert_eq!(
            ensure(missing).await,
            (Some(Cause::InvalidCertificate), [true; 2]),
            "the servers keep what they have"
        );
    }
}
