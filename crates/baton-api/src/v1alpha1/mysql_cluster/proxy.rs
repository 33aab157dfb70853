//! `spec.routing.proxy`: Baton's own proxy, which keeps connections through a change of primary.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Toleration;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::v1alpha1::{common::Duration, quantity::Quantity};

/// Type of the proxy's condition in the status of the cluster.
pub const PROXY_READY: &str = "ProxyReady";

/// Port of a proxy's pod for the clients of the replica Service.
pub const READ_PORT: u16 = 3307;

/// Start of the part of that condition's message that lists the connections which cannot move.
pub const WOULD_CLOSE: &str = "a switchover would close";
/// The same for the clients of the replica Service. That part comes second.
pub const WOULD_CLOSE_READERS: &str = "a restart of the replicas would close";

/// Returns the name of a cluster's proxy Deployment and of its PodDisruptionBudget.
pub fn proxy_name(cluster: &str) -> String {
    format!("{cluster}-proxy")
}

/// Settings of Baton's proxy.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct ProxySettings {
    /// Number of proxy pods. Default: 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32))]
    pub replicas: Option<u32>,

    /// Whether replicaService passes through the proxy too. Its connections then move to another replica before theirs
    /// stops, and to the primary while there is no replica. A change restarts the pods. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub include_replica_service: Option<bool>,

    /// Largest number of client connections of each pod, for each Service. Default: 5000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub max_connections: Option<u32>,

    /// Longest time for which a command or a new connection waits for a primary, for example 10s. At most 1h. Default:
    /// 30s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold_timeout: Option<Duration>,

    /// Longest time for which a switchover waits for slow transactions, while the other connections go on. A connection
    /// whose transaction outlasts it is closed. At most 30s. Default: 5s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction_wait: Option<Duration>,

    /// Time for which a pod that is being deleted keeps serving its connections, for example 35m. It ends earlier if its
    /// clients have left. Set it above the lifetime of connections in your pools. A drain of the pod's node waits as long. A
    /// change restarts the pods. At most 24h. Default: 3s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_time: Option<Duration>,

    /// Name of a Secret in this namespace with tls.crt and tls.key, which the proxy presents to clients. Default: the
    /// certificate of the instances, or else one that clients cannot verify. A change of the name restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub certificate_secret_name: Option<String>,

    /// Names of Secrets in this namespace with the keys username and password. Connections of these accounts can move even
    /// without TLS, as those of a MysqlUser can.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))
    )]
    pub account_secret_names: Vec<String>,

    /// Resources of each pod. A change restarts the pods. Default, only if this field is absent: requests of 100m of CPU
    /// and 128Mi of memory, and limits of 4 CPUs and 1Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ProxyResources>,

    /// Labels of the nodes on which the pods may run. A change restarts the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub node_selector: BTreeMap<String, String>,

    /// Tolerations of the pods. A change restarts the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub tolerations: Vec<Toleration>,
}

/// Resource requests and limits of a proxy.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
pub struct ProxyResources {
    /// Requests by resource name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::v1alpha1::quantity::resources_schema")]
    pub requests: BTreeMap<String, Quantity>,

    /// Limits by resource name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::v1alpha1::quantity::resources_schema")]
    pub limits: BTreeMap<String, Quantity>,
}

/// The client connections of Baton's proxy in one change of primary.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
pub struct ConnectionsStatus {
    /// Number of connections that went on with their state.
    pub moved: u64,

    /// Number of connections that the proxy closed, by reason, for example OpenTransaction: 2.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub closed: BTreeMap<String, u64>,
}
