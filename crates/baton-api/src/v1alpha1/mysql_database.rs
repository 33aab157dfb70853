//! `MysqlDatabase`: a database (schema) in a cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use super::{mysql_cluster::instances::WhenDeleted, mysql_user::Origin};

/// The database and its defaults.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlDatabase",
    plural = "mysqldatabases",
    shortname = "mydb",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "A database (schema) in a MysqlCluster. Baton creates it if it does not exist.",
    status = "MysqlDatabaseStatus",
    validation = ("has(self.spec.name) || self.metadata.name.size() <= 64", "MySQL limits a database name to 64 characters; shorten metadata.name or set spec.name"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Database", type_ = "string", json_path = ".status.database"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason"),
    printcolumn(name = "Message", type_ = "string", priority = 1, json_path = ".status.conditions[?(@.type==\"Ready\")].message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.clusterName == oldSelf.clusterName", "clusterName is immutable; create a new MysqlDatabase"))]
#[x_kube(validation = ("has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)", "name is immutable; create a new MysqlDatabase"))]
pub struct MysqlDatabaseSpec {
    /// Name of the MysqlCluster in this namespace. Immutable.
    #[schemars(length(min = 1, max = 52), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub cluster_name: String,

    /// Name of the database. Immutable. Default: metadata.name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub name: Option<String>,

    /// Default character set of new tables, for example utf8mb4. A change does not convert existing tables. Default:
    /// the server's for a new database; an existing database keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 32), regex(pattern = r"^[A-Za-z0-9_]+$"))]
    pub character_set: Option<String>,

    /// Default collation of new tables, for example utf8mb4_bin. Default: that of the character set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[A-Za-z0-9_]+$"))]
    pub collation: Option<String>,

    /// Retain (default): the database outlives this object. Delete: it is dropped with all its tables when this object
    /// is deleted, even if it existed before.
    #[serde(default)]
    pub when_deleted: WhenDeleted,
}

/// State of the database.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlDatabaseStatus {
    /// Value of metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Name of the database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,

    /// Created: Baton created the database. Adopted: it existed before. Absent until Baton manages the database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,

    /// Ready (the database matches the spec), Reconciling (Baton is waiting, usually for the cluster) and Stalled (an
    /// error needs your attention; see the message).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
