//! `spec.standby`, `spec.import` and `status.standby`: a cluster of instances that follows a source.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{backup::Repository, mysql_port};
use crate::v1alpha1::common::Duration;

/// Type of the condition that is true while the standby follows the primary side.
pub const STANDBY_READY: &str = "StandbyReady";
/// Annotation on a `MysqlCluster`: each new value makes a standby copy its source again.
pub const ANNOTATION_RECOPY: &str = "mysql.baton.dev/recopy";

/// The role of this cluster, and the place of the other side.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.repository) || has(self.server)", "set repository, server or both"))]
pub struct Standby {
    /// Desired role of this side. Standby stops its writes at once. Primary makes it writable after the other side has
    /// become a standby and all of its transactions have arrived.
    pub role: Role,

    /// The repository in the other side's spec.backup. It is only read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository: Option<SourceRepository>,

    /// An address of the other side for replication, preferably that of its replica Service. Baton creates the account
    /// on the primary side, so both sides need the same username and password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<SourceServer>,

    /// With role Primary, promotes this side without waiting for the other, whose last commits are then lost. The value
    /// must be the current status.standby.term, so that it permits one promotion only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub accept_data_loss: Option<u64>,

    /// Lag above which the condition StandbyReady is false. Default: 2m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_lag: Option<Duration>,
}

/// The desired role of a side.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The side accepts writes.
    Primary,
    /// The side follows the other one.
    Standby,
}

/// The repository of the other side.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[x_kube(validation = ("[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(x, x)", "exactly one of s3, gcs, azure and volume must be set"))]
#[x_kube(validation = ("has(self.serviceAccountName) || has(self.volume) || has(self.s3) && has(self.s3.secretName) || has(self.gcs) && has(self.gcs.secretName) || has(self.azure) && has(self.azure.secretName)", "the repository needs credentials: set its secretName, or serviceAccountName for workload identity"))]
pub struct SourceRepository {
    /// Location, credentials and key of the repository.
    #[serde(flatten)]
    pub repository: Repository,

    /// The other side's status.backup.history, for example shop-7f3c9a1e. Required only if clusters with different names
    /// write to the prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub history: Option<String>,
}

/// A MySQL server outside this cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SourceServer {
    /// Host name or IP address, which the instances must be able to reach.
    #[schemars(length(min = 1, max = 253))]
    pub host: String,

    /// TCP port. Default: 3306.
    #[serde(default = "mysql_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: u16,

    /// Name of a Secret in this namespace with the keys username and password. With the key ca.crt, the server's
    /// certificate must be signed by one of its CAs and match the host.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub secret_name: String,

    /// Name in the server's certificate, if that is not host, for example shop.prod.svc. Replication then verifies only
    /// the CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub tls_name: Option<String>,

    /// If true, the connections need not use TLS, unless the Secret has ca.crt. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_plaintext: bool,
}

/// The server to import, and the request to finish.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Import {
    /// Address and account of the source.
    #[serde(flatten)]
    pub server: SourceServer,

    /// Databases that are neither copied nor followed. After a change, the data is compared again. A database that
    /// is removed from the list needs a new copy, and one that is added keeps the rows that it has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 64)))]
    pub skip_databases: Vec<String>,

    /// GTID set of transactions that are skipped if they cannot be applied. After a change, the data is compared again,
    /// and nothing is skipped after that comparison. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 38, max = 4096))]
    pub skip_gtids: Option<String>,

    /// Number of sessions that copy and compare in parallel. Default: 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub workers: Option<u32>,

    /// If true, Baton checks the source and tries all its definitions, accounts and grants, but reads no row. The result is
    /// in the condition StandbyReady and in status.standby.findings. No effect after the copy. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,

    /// If true, the cluster becomes writable once the data has been compared, the source is read-only and all of its
    /// transactions have arrived. That ends the import for good. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub promote: bool,

    /// If true, you declare that no client writes to the source or to a server that it replicates from. promote then does
    /// not need read_only, and ignores the sessions of privileged accounts. All other checks stay. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writers_stopped: bool,

    /// If true, promote waits neither for the source nor for the comparison. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_data_loss: bool,

    /// Lag above which the condition StandbyReady is false. Default: 2m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_lag: Option<Duration>,
}

/// State of a cluster with spec.standby or spec.import.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct StandbyStatus {
    /// Current role of this side.
    pub phase: Phase,

    /// Counter that increases with every change of sides. Only the side that holds the highest term may be writable.
    pub term: u64,

    /// Identity of this side.
    pub id: String,

    /// Identity of the side that holds the term. Absent if it is not known.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub holder: String,

    /// GTID set with which the previous primary side ended. The holder must have exactly this set to become writable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub final_gtids: Option<String>,

    /// The instance that receives from the source. The other instances replicate from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub head: Option<String>,

    /// Value of status.epoch when the head was promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_in_epoch: Option<i64>,

    /// The way in which transactions arrive: Repository or Replication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<String>,

    /// Upper bound of the lag in seconds, rounded up to a few steps so that the status rarely changes. The metric
    /// baton_standby_lag_seconds is exact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<u64>,

    /// Time up to which this side has every commit of the source. It is set while the lag exceeds maxLag, or the source
    /// is not followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_until: Option<Time>,

    /// The commits that a promotion with acceptDataLoss would lose now, for example "at most the source's commits of the last
    /// 20 s".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub would_lose: Option<String>,

    /// The export of the transactions that only this side had, as INSTANCE:PATH.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export: Option<String>,

    /// Results of the check of an import: the size and expected duration of the copy, and each way in which the cluster
    /// differs from the source. At most 64. Obstacles are in the condition StandbyReady.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<String>,

    /// Outcome of the comparison of an import, if the data was equal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared: Option<String>,

    /// Hash of the values of skipDatabases and skipGtids for which compared holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_hash: Option<String>,

    /// Hashes of the names of the scheduled events that run on the primary side.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<Vec<String>>,

    /// The last value of the annotation mysql.baton.dev/recopy that has been handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recopy: Option<String>,

    /// The instances up to this number have an earlier copy, and are removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retired_through: Option<u32>,
}

/// The current role of a side.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Phase {
    /// The side gets its first copy of the data.
    #[default]
    Copying,
    /// The side is read-only, and follows the source.
    Standby,
    /// The side applies the last transactions before it becomes writable.
    Promoting,
    /// The side accepts writes.
    Primary,
    /// The side stops its writes, and then passes the term to the other side.
    Demoting,
}
