//! `spec.routing`: the Services, DNS name, proxies and Consul keys through which clients find the servers.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{hooks::Rfc2136, proxy::ProxySettings};
use crate::v1alpha1::common::Duration;

/// Client routing settings.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!(has(self.primaryService) && has(self.replicaService)) || self.primaryService != self.replicaService", "primaryService and replicaService must differ"))]
pub struct Routing {
    /// Name of a Service that Baton creates and keeps pointed at the writable primary. It has no endpoints while there
    /// is no such primary. Servers must be pods or have IP addresses. Baton does not modify an existing Service that it
    /// did not create.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 57), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub primary_service: Option<String>,

    /// Name of a Service for reads that Baton creates and keeps pointed at the replicating replicas. Replicas that are
    /// under maintenance, quarantined or delayed (SOURCE_DELAY) are excluded. While no replica is left, it points to
    /// the primary. Baton does not modify an existing Service that it did not create.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 57), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub replica_service: Option<String>,

    /// Type, labels and annotations of the Service for writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_service_options: Option<ServiceOptions>,

    /// Type, labels and annotations of the Service for reads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica_service_options: Option<ServiceOptions>,

    /// If set, primaryService points to pods of Baton's own proxy, which keeps connections through a switchover or
    /// failover. {} is enough. Requires proxy.enabled in the Helm chart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxySettings>,

    /// Replication lag above which a replica is removed from read routing, for example 10s. The replica returns when
    /// its lag drops to half this value. Default: 60s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_replica_lag: Option<Duration>,

    /// Minimum number of replicas to keep in read routing even if they are stopped or exceed maxReplicaLag. Baton
    /// prefers replicas that already serve reads, then those with the least lag. By default no such replica is kept.
    /// While no replica is left, readers get the primary, unless this is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 64))]
    pub min_readable: Option<u32>,

    /// DNS name that Baton keeps pointed at the writable primary, by dynamic update (RFC 2136).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<Rfc2136>,

    /// HAProxy and ProxySQL instances that Baton keeps pointed at the writable primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub proxies: Vec<Proxy>,

    /// Consul keys in which Baton publishes the primary's address, in the layout that orchestrator uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consul: Option<Consul>,

    /// If true, a MysqlFleet that prunes this cluster also deletes its DNS names and Consul keys, unless they point to
    /// another cluster. The fleet waits until the primary takes no writes. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delete_when_pruned: Option<bool>,
}

/// Settings of a Service that Baton creates.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!(has(self.loadBalancerClass) || has(self.loadBalancerSourceRanges)) || has(self.type) && self.type == 'LoadBalancer'", "loadBalancerClass and loadBalancerSourceRanges require type LoadBalancer"))]
pub struct ServiceOptions {
    /// ClusterIP (default), NodePort or LoadBalancer.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_: Option<ServiceType>,

    /// Labels to add to the Service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = ("!('mysql.baton.dev/cluster' in self || 'mysql.baton.dev/role' in self || 'app.kubernetes.io/managed-by' in self)", "Baton sets the labels mysql.baton.dev/cluster, mysql.baton.dev/role and app.kubernetes.io/managed-by itself"))]
    pub labels: BTreeMap<String, String>,

    /// Annotations to add to the Service, for example those that make a load balancer internal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub annotations: BTreeMap<String, String>,

    /// Class of the load balancer. Kubernetes refuses a change while the type is LoadBalancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,

    /// Networks that may connect through the load balancer, for example 192.0.2.0/24. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 64)))]
    pub load_balancer_source_ranges: Vec<String>,
}

/// Type of a Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceType {
    /// Reachable inside the Kubernetes cluster.
    ClusterIP,
    /// Also reachable on a port of every node.
    NodePort,
    /// Also reachable through a load balancer.
    LoadBalancer,
}

/// A proxy to point at the primary. Set either haproxy or proxysql.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.haproxy) != has(self.proxysql)", "a proxy must have exactly one of haproxy and proxysql"))]
pub struct Proxy {
    /// Name of the proxy, unique in this MysqlCluster.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,

    /// HAProxy to update through its Runtime API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub haproxy: Option<HaProxy>,

    /// ProxySQL to update through its admin interface. Experimental.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxysql: Option<ProxySql>,
}

/// An HAProxy instance.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HaProxy {
    /// Address of HAProxy's "stats socket", as host:port. The socket needs "level admin".
    #[schemars(length(min = 1, max = 262))]
    pub address: String,

    /// HAProxy server whose address and port Baton sets to the primary's, as backend/server. Default: NAME/primary,
    /// where NAME is the name of the MysqlCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 256), regex(pattern = r"^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$"))]
    pub server: Option<String>,
}

/// A ProxySQL instance. Experimental: tested only against a mock of the admin interface.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.readerHostgroup) || self.readerHostgroup != self.writerHostgroup", "writerHostgroup and readerHostgroup must differ"))]
pub struct ProxySql {
    /// Address of ProxySQL's admin interface, as host:port.
    #[schemars(length(min = 1, max = 262))]
    pub address: String,

    /// Name of a Secret in this namespace with the keys username and password for the admin interface.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,

    /// Hostgroup in which Baton keeps only the writable primary.
    #[schemars(range(min = 0, max = 2147483647))]
    pub writer_hostgroup: u32,

    /// Hostgroup in which Baton keeps the replicas for reads, selected as for replicaService.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2147483647))]
    pub reader_hostgroup: Option<u32>,
}

/// Consul keys with the primary's address. `KEY` holds host:port, and its subkeys are hostname, port, ipv4 and ipv6.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Consul {
    /// URL of Consul's HTTP API, for example `http://consul:8500`.
    #[schemars(length(max = 512), regex(pattern = r"^https?://[A-Za-z0-9.:\[\]_-]+/?$"))]
    pub url: String,

    /// Key that holds the primary as host:port. Baton also writes its subkeys hostname, port, ipv4 and ipv6. Default:
    /// mysql/master/NAME, where NAME is the name of the MysqlCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), regex(pattern = r"^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$"))]
    pub key: Option<String>,

    /// Consul datacenters in which to write the keys. Default: the datacenter of the agent at url.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64), regex(pattern = r"^[A-Za-z0-9_-]+$")))]
    pub datacenters: Vec<String>,

    /// Name of a Secret in this namespace with the key token (an ACL token), ca.crt (the CA to trust), or both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}
