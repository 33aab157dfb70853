//! `spec.instances`: the MySQL servers that Baton creates and runs as pods.

pub mod defaults;
pub mod names;
pub mod status;

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::v1alpha1::{common::Duration, quantity::Quantity};

/// The MySQL servers that Baton runs, each in a pod with its own PersistentVolumeClaim.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Instances {
    /// Number of servers, from 1 to 32. kubectl scale changes it. One server is not highly available. Two get
    /// durability.mode Auto. Default: 3.
    #[serde(default = "three")]
    #[schemars(range(min = 0, max = 32))]
    #[x_kube(validation = ("self >= 1", "count must be at least 1; to stop all servers and keep their data, set instances.stopped to true"))]
    pub count: u32,

    /// Image with MySQL 8.0.27 or newer, for example mysql:8.4. It needs mysqld and the clone and semi-sync plugins.
    /// Its entrypoint and configuration files are not used. A change starts a rolling update.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"^\S+$"))]
    pub image: String,

    /// Persistent volume of each server.
    pub storage: Storage,

    /// CPU and memory of each server. A change starts a rolling update. Default: requests of 100m CPU and 512Mi of
    /// memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// MySQL options as in the mysqld section of my.cnf, for example max_connections: 500. Baton validates a change,
    /// applies it with SET GLOBAL where MySQL allows that, and otherwise starts a rolling restart. Options that
    /// replication and fencing depend on are refused.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "config_schema")]
    pub config: BTreeMap<String, Value>,

    /// Name of a PodTemplate in this namespace that the pods are based on, for scheduling, sidecars, labels and image
    /// pull Secrets. A change of the PodTemplate starts a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub pod_template_name: Option<String>,

    /// Name of a Secret in this namespace with the servers' certificate: tls.crt, tls.key and ca.crt. The certificate
    /// must be valid for *.NAME-instances.NAMESPACE.svc. Default: Baton creates a CA and renews the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub certificate_secret_name: Option<String>,

    /// Settings for rolling updates.
    #[serde(default)]
    pub update: Update,

    /// Time for which a replica must be unreachable before Baton replaces it with a new one. Its volume is kept.
    /// Default: 30m.
    #[serde(default = "replace_after")]
    #[x_kube(validation = ("self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >= duration('10s')", "replaceAfter must be at least 10s"))]
    pub replace_after: Duration,

    /// If true, Baton shuts the servers down and deletes their pods. The volumes are kept. Default: false.
    #[serde(default)]
    pub stopped: bool,

    /// SQL scripts that run once, in order, when Baton creates the empty database and before any client can connect. If
    /// one fails, Baton reports the line and starts again from an empty database. They have no effect on a cluster that
    /// has data or is restored. At most 4 MiB in total, which may be compressed with gzip or zstd.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub init_sql: Vec<InitSql>,

    /// If true, each pod serves MySQL's metrics on the port metrics (9104), under the names of mysqld_exporter. A change
    /// starts a rolling update. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metrics: bool,

    /// Time for which binary logs are kept, for readers such as Debezium, for example 168h. From 90 % use of a volume,
    /// Baton purges younger ones too, and warns. Default: 24h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_binary_logs: Option<Duration>,

    /// If true, a primary that has crashed drops its unconfirmed transactions after the failover, and rejoins without a
    /// clone. Baton exports them first. If false, Baton clones such a server again. Default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewind: Option<bool>,
}

/// SQL in a ConfigMap or a Secret. Set either configMapName or secretName.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.configMapName) != has(self.secretName)", "set exactly one of configMapName and secretName"))]
pub struct InitSql {
    /// Name of a ConfigMap in this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub config_map_name: Option<String>,

    /// Name of a Secret in this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub secret_name: Option<String>,

    /// Key with the script, for example schema.sql. Default: every key, in alphabetical order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub key: Option<String>,

    /// Database in which the script starts. Baton creates it. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub database: Option<String>,
}

fn three() -> u32 {
    3
}

fn replace_after() -> Duration {
    Duration::from_ms(30 * 60_000)
}

/// Values have no type, because YAML reads `500` as a number and `ON` as a boolean. They are nullable, because the
/// API server would silently drop an option without a value, and the operator could not warn about it.
fn config_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 256,
        "additionalProperties": { "x-kubernetes-preserve-unknown-fields": true, "nullable": true },
    })
}

/// Settings of the PersistentVolumeClaims.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each volume, for example 20Gi; at least 512Mi. A larger size expands the volumes. If the StorageClass
    /// cannot do that, or the size is smaller, Baton replaces the servers one at a time.
    pub size: Quantity,

    /// Name of the StorageClass. After a change, Baton replaces the servers one at a time. Default: the default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,

    /// Size up to which Baton expands a volume automatically, by a quarter whenever it is 80 % full. Default: no
    /// automatic expansion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grow_to: Option<Quantity>,

    /// Retain (default): the volumes and generated Secrets outlive the MysqlCluster, and a new one with the same name
    /// uses them. Delete: they are deleted with it.
    #[serde(default)]
    pub when_deleted: WhenDeleted,
}

/// Handling of the data when its resource is deleted.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum WhenDeleted {
    /// The data is kept.
    #[default]
    Retain,
    /// The data is deleted.
    Delete,
}

/// Resource requests and limits of the MySQL container.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
pub struct Resources {
    /// Requests by resource name, for example cpu: 0.5.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::v1alpha1::quantity::resources_schema")]
    pub requests: BTreeMap<String, Quantity>,

    /// Limits by resource name, for example memory: 8Gi. Unless config sets innodb_buffer_pool_size, the buffer pool
    /// follows the memory limit, or else the memory request.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::v1alpha1::quantity::resources_schema")]
    pub limits: BTreeMap<String, Quantity>,
}

/// Settings for rolling updates.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
pub struct Update {
    /// Automatic (default): after the replicas are updated, Baton switches over and updates the old primary. Manual:
    /// Baton waits until you create a MysqlSwitchover.
    #[serde(default)]
    pub primary: PrimaryUpdate,

    /// If true, Baton adds a server for the duration of a rolling restart, so that a failover never has to wait for a
    /// restarting one. Baton always does this if commits would otherwise block. Default: false.
    #[serde(default)]
    pub surge: bool,
}

/// Whether Baton switches over by itself to update the primary.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum PrimaryUpdate {
    /// Baton creates the `MysqlSwitchover`.
    #[default]
    Automatic,
    /// A user creates the `MysqlSwitchover`.
    Manual,
}
