//! The list of the operator replicas that share the shards. Each replica renews a Lease with its address and its shards.
//! These Leases grant nothing, and only serve to balance the load and to find a shard's replicas.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use k8s_openapi::{api::coordination::v1::Lease, apimachinery::pkg::apis::meta::v1::MicroTime};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, Preconditions},
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;

use super::deadline::{CallError, call, extended};

/// Label with the number of shards. Replicas with different numbers ignore each other.
const LABEL: &str = "mysql.baton.dev/shards";
/// Annotation with the [`Replica`] as JSON.
const ANNOTATION: &str = "mysql.baton.dev/replica";

/// What an operator replica publishes about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replica {
    /// Address of its health port.
    pub(crate) address: SocketAddr,
    /// The shards of which it has current probes.
    pub(crate) warm: BTreeSet<u16>,
    /// The shards whose Lease it holds.
    pub(crate) led: BTreeSet<u16>,
}

/// Publishes this replica and lists the others.
#[derive(Debug)]
pub(crate) struct ReplicaList {
    api: Api<Lease>,
    prefix: String,
    pod: String,
    shards: u16,
    /// Time without a renewal after which a replica counts as gone.
    timeout: Duration,
    /// The version of each Lease, and since when this process has seen it.
    seen: BTreeMap<String, (Option<String>, Instant)>,
    /// Start of the current series of successful exchanges. An outage of the API server stops every renewal, so only
    /// the time since then counts.
    working_since: Option<Instant>,
}

impl ReplicaList {
    pub(crate) fn new(
        client: Client,
        (namespace, lease): (&str, &str),
        pod: &str,
        shards: u16,
        timeout: Duration,
    ) -> Self {
        let (api, prefix) = (Api::namespaced(client, namespace), format!("{lease}-replica-"));
        Self { api, prefix, pod: pod.to_owned(), shards, timeout, seen: BTreeMap::new(), working_since: None }
    }

    /// Publishes `own`, and returns all live replicas by pod name. Deletes the Leases of the others.
    pub(crate) async fn exchange(&mut self, own: &Replica) -> Result<BTreeMap<String, Replica>, CallError> {
        let working_since = self.working_since.take().unwrap_or_else(Instant::now);
        self.publish(own).await?;
        let selector = ListParams::default().labels(&format!("{LABEL}={}", self.shards));
        let leases = call("list the operator replicas", self.api.list(&selector)).await?;
        let (before, mut replicas) = (std::mem::take(&mut self.seen), BTreeMap::new());
        self.working_since = Some(working_since);
        for lease in leases {
            let (name, version) = (lease.name_any(), lease.resource_version());
            let Some(pod) = name.strip_prefix(&self.prefix) else { continue };
            let unchanged = before.get(&name).filter(|(seen, _)| *seen == version);
            let since = unchanged.map_or_else(Instant::now, |(_, since)| *since);
            if since.max(working_since).elapsed() > extended(self.timeout) {
                self.delete(&name, version.clone()).await;
            } else if let Some(replica) =
                lease.annotations().get(ANNOTATION).and_then(|it| serde_json::from_str(it).ok())
            {
                replicas.insert(pod.to_owned(), replica);
            }
            self.seen.insert(name, (version, since));
        }
        Ok(replicas)
    }

    /// Checks whether this process has seen a new renewal of the replica `pod` after `time`.
    pub(crate) fn renewed_after(&self, pod: &str, time: Instant) -> bool {
        self.seen.get(&format!("{}{pod}", self.prefix)).is_some_and(|(_, since)| *since > time)
    }

    /// Removes this replica from the list, so that the others need not wait for its timeout.
    pub(crate) async fn leave(&self) {
        self.delete(&format!("{}{}", self.prefix, self.pod), None).await;
    }

    async fn publish(&self, own: &Replica) -> Result<(), CallError> {
        let name = format!("{}{}", self.prefix, self.pod);
        let lease = Patch::Apply(json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {
                "name": name,
                "labels": {LABEL: self.shards.to_string()},
                "annotations": {ANNOTATION: json!(own).to_string()},
            },
            "spec": {"holderIdentity": self.pod, "renewTime": MicroTime(jiff::Timestamp::now())},
        }));
        call("renew this replica's Lease", self.api.patch(&name, &PatchParams::apply("baton").force(), &lease))
            .await
            .map(drop)
    }

    async fn delete(&self, lease: &str, resource_version: Option<String>) {
        let parameters = DeleteParams::default().preconditions(Preconditions { resource_version, uid: None });
        match call("delete a replica's Lease", self.api.delete(lease, &parameters)).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => {
                tracing::warn!(lease, %error, "failed to delete the Lease of an operator replica that is gone");
            }
            _ => {}
        }
    }
}
