//! The objects that a cluster's pods depend on: its Secrets, its headless Service and its PodDisruptionBudget.

use std::{fmt::Debug, time::Duration};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, Resource, ResourceExt, core::NamespaceResourceScope};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{accounts::Generated, certificates, manager::Managers, members, objects, spec::Cluster, steps::Failure};
use crate::{
    api::mysql_cluster::instances::names,
    core::instances::cause::{Cause, Problem},
    k8s::{apply::apply, deadline::call},
};

/// Interval at which the objects are read again while the cluster does not change.
const REFRESH: Duration = Duration::from_secs(9);

/// The result of bringing the objects up to date.
pub(super) struct Support {
    pub(super) managers: Managers,
    /// The generated accounts. `None` while the cluster has other servers, whose accounts are used.
    pub(super) accounts: Option<Generated>,
    pub(super) certificate_expiry_s: Option<i64>,
    /// The first problem. The servers keep what they have.
    pub(super) problem: Option<Problem>,
    inputs: Value,
    read_at: Instant,
}

impl Support {
    pub(super) fn is_current(&self, cluster: &Cluster) -> bool {
        self.inputs == inputs(cluster) && self.read_at.elapsed() < REFRESH
    }

    pub(super) async fn ensure(client: &Client, cluster: &Cluster) -> Result<Self, Failure> {
        let secrets: Api<Secret> = Api::namespaced(client.clone(), &cluster.key.namespace);
        let (managers, mut problem) = (Box::pin(certificates::managers(&secrets, cluster)).await?, None);
        let certificate = noting(Box::pin(certificates::servers(&secrets, cluster)).await, &mut problem)?;
        let ca = certificate.as_ref().map(|content| content.get("ca.crt"));
        let accounts = match cluster.object.spec.has_only_instances() {
            true => noting(Box::pin(Generated::ensure(&secrets, cluster, ca)).await, &mut problem)?,
            false => None,
        };
        noting(Box::pin(keep(client, cluster, objects::instances_service(cluster))).await, &mut problem)?;
        let budget = objects::disruption_budget(cluster, members::selector(&cluster.object));
        noting(Box::pin(keep(client, cluster, budget)).await, &mut problem)?;
        let certificate_expiry_s = certificate.as_ref().and_then(certificates::expiry_s);
        Ok(Self { managers, accounts, certificate_expiry_s, problem, inputs: inputs(cluster), read_at: Instant::now() })
    }
}

fn inputs(cluster: &Cluster) -> Value {
    let requests =
        [names::ANNOTATION_ROTATE_PASSWORDS, names::ANNOTATION_RENEW_CERTIFICATE].map(|name| cluster.annotation(name));
    json!([cluster.object.metadata.generation, requests])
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
            let message = format!(
                "{} {name} exists and was not created by Baton; delete it, or rename the cluster",
                K::kind(&())
            );
            Err(Problem::new(Cause::NameConflict, message).into())
        }
        Some(found) if includes(&json!(found), &json!(wanted)) => Ok(()),
        _ => Ok(apply(&api, &name, "apply a Service or PodDisruptionBudget", &wanted).await.map(drop)?),
    }
}

/// Checks whether `found` has every field of `wanted`. The API server adds defaults.
fn includes(found: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Object(fields) => fields.iter().all(|(name, value)| includes(&found[name], value)),
        Value::Array(items) => items.iter().enumerate().all(|(index, item)| includes(&found[index], item)),
        value => found == value,
    }
}
