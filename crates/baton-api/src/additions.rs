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

/// Further fields of `spec.backup` of a `MysqlCluster`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct BackupAdditions {
    /// If true, a new cluster restores the newest state of the last cluster with its namespace and name from this
    /// repository, and starts empty only if the repository shows that there was none. spec.restore takes precedence.
    /// Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_restore: bool,

    /// Longest acceptable time for restoring the latest state, for example 4h. The alert BatonRestoreTooSlow fires when
    /// status.backup.expectedRestoreTime is longer. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_time_limit: Option<Duration>,
}

/// Further fields of `spec.restore` of a `MysqlCluster`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RestoreAdditions {
    /// GTID set of archived transactions to leave out, for example one that cannot be replayed. They count as executed.
    /// Later transactions that depend on them fail. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 38, max = 4096))]
    pub skip_gtids: Option<String>,
}

/// Further fields of a repository on Google Cloud Storage or Azure.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
pub struct EndpointAddition {
    /// URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
    /// account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 300))]
    #[x_kube(validation = ("self.matches('^https?://[^/ ?#@]+(/[a-zA-Z0-9]*)?$')", "must be the URL of the service, starting with https:// or http://"))]
    pub endpoint: Option<String>,
}

/// Further fields of the spec of a `MysqlBackup`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct TestAdditions {
    /// If set, Baton makes no backup, and tests the restore of this moment. {} means the end of the archive. A backup is
    /// also compared with the one before it and the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_only: Option<TestTarget>,
}

/// The moment to test.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("[has(self.time), has(self.beforeGtid), has(self.backup)].filter(x, x).size() <= 1", "at most one of time, beforeGtid and backup can be set"))]
pub struct TestTarget {
    /// Time in RFC 3339 format, for example 2027-01-05T09:30:00Z.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub time: Option<String>,

    /// GTID of the first transaction to leave out, as UUID:NUMBER.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 38, max = 100))]
    pub before_gtid: Option<String>,

    /// ID of a backup, or the name that its MysqlBackup had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub backup: Option<String>,
}
