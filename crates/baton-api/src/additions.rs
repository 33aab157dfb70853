//! Fields of the resources whose Rust structs cannot grow, because released programs build them with literals.
//!
//! The CRDs have these fields beside those of the struct. The operator parses them from the same JSON object.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::common::Duration;

/// Further fields of `spec.instances` of a `MysqlCluster`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct InstanceAdditions {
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

/// Further fields of the spec of a `MysqlUser`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct UserAdditions {
    /// Secrets in other namespaces that Baton fills with the keys of this user's Secret. Each must exist, and agree with
    /// the annotation mysql.baton.dev/copy-of: NAMESPACE/NAME of this MysqlUser.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub copy_secret_to: Vec<SecretCopy>,
}

/// A Secret in another namespace.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
pub struct SecretCopy {
    /// Namespace of the Secret.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: String,

    /// Name of the Secret. Default: the name of this user's Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub name: Option<String>,
}
