//! Where clients are sent.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::hooks::Rfc2136;
use crate::common::Duration;

/// Where clients are sent.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!(has(self.primaryService) && has(self.replicaService)) || self.primaryService != self.replicaService", "primaryService and replicaService must differ"))]
pub struct Routing {
    /// Name of a Service that Baton makes and keeps pointed at the writable primary, or at nobody while there is none.
    /// A Service of this name that is not Baton's is left alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 57), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub primary_service: Option<String>,

    /// Name of a Service for reading, which Baton keeps pointed at the replicas that replicate. Those under maintenance,
    /// in quarantine or delayed on purpose get no readers. A Service of this name that is not Baton's is left alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 57), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub replica_service: Option<String>,

    /// Replicas that lag more than this get no readers until they lag half as much. Defaults to any lag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_replica_lag: Option<Duration>,

    /// When fewer replicas than this would be left, those that lag least stay. Defaults to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 64))]
    pub min_readable: Option<u32>,

    /// A name in DNS that leads to the writable primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<Rfc2136>,

    /// Proxies that are told the writable primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub proxies: Vec<Proxy>,

    /// Keys in Consul that tell the writable primary, in orchestrator's shape.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consul: Option<Consul>,
}

/// A proxy that is told the writable primary.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.haproxy) != has(self.proxysql)", "a proxy is either a haproxy or a proxysql"))]
pub struct Proxy {
    /// Name, unique in the cluster.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,

    /// An HAProxy, by its Runtime API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub haproxy: Option<HaProxy>,

    /// Experimental: a ProxySQL, by its admin interface.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxysql: Option<ProxySql>,
}

/// An HAProxy.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HaProxy {
    /// Its "stats socket" with "level admin" as host:port.
    #[schemars(length(min = 1, max = 262))]
    pub address: String,

    /// The server that stands for the primary, as backend/server; its address and port are changed. Default: the name of
    /// the MysqlCluster and "primary".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 256), regex(pattern = r"^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$"))]
    pub server: Option<String>,
}

/// A ProxySQL. Experimental: it has not run with a real one yet.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.readerHostgroup) || self.readerHostgroup != self.writerHostgroup", "writerHostgroup and readerHostgroup must differ"))]
pub struct ProxySql {
    /// Its admin interface as host:port.
    #[schemars(length(min = 1, max = 262))]
    pub address: String,

    /// Secret in this namespace with the admin interface's username and password.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,

    /// The hostgroup that has the writable primary and nobody else.
    #[schemars(range(min = 0, max = 2147483647))]
    pub writer_hostgroup: u32,

    /// The hostgroup that has the replicas for reading, the same as behind `replicaService`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2147483647))]
    pub reader_hostgroup: Option<u32>,
}

/// Keys in Consul: `KEY` is host:port, below it are hostname, port, ipv4 and ipv6.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Consul {
    /// Its HTTP API, as http://HOST:PORT.
    #[schemars(length(max = 512), regex(pattern = r"^https?://[A-Za-z0-9.:\[\]_-]+/?$"))]
    pub url: String,

    /// The key. Defaults to mysql/master/ and the name of the MysqlCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), regex(pattern = r"^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$"))]
    pub key: Option<String>,

    /// Datacenters whose keys are kept. Defaults to that of who answers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64), regex(pattern = r"^[A-Za-z0-9_-]+$")))]
    pub datacenters: Vec<String>,

    /// Secret in this namespace with an ACL `token`, the authority's certificates as `ca.crt`, or both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}
