//! `MysqlUser`: an account in a cluster, its grants, and the Secret that an application connects with.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{common::Duration, mysql_cluster::instances::WhenDeleted};

/// Finalizer on a `MysqlUser` or `MysqlDatabase` whose account or database is dropped with it.
pub const FINALIZER_DROP: &str = "mysql.baton.dev/drop";
/// Annotation on a generated Secret: the name of its `MysqlUser`. Baton changes no Secret without it.
pub const ANNOTATION_USER: &str = "mysql.baton.dev/user";
/// Annotation on a `MysqlUser` or `MysqlDatabase`. A new value makes Baton check the object at once.
pub const ANNOTATION_RECONCILE: &str = "mysql.baton.dev/reconcile";
/// Annotation with which a Secret in another namespace agrees to be filled: the `MysqlUser`, as `NAMESPACE/NAME`.
pub const ANNOTATION_COPY_OF: &str = "mysql.baton.dev/copy-of";

/// The account, its grants and its Secret.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlUser",
    plural = "mysqlusers",
    shortname = "myu",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "A MySQL account in a MysqlCluster, with exactly the listed grants and a Secret that an application can mount.",
    status = "MysqlUserStatus",
    validation = ("has(self.spec.name) || self.metadata.name.size() <= 32", "MySQL limits a user name to 32 characters; shorten metadata.name or set spec.name"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Account", type_ = "string", json_path = ".status.account"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason"),
    printcolumn(name = "Message", type_ = "string", priority = 1, json_path = ".status.conditions[?(@.type==\"Ready\")].message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.clusterName == oldSelf.clusterName", "clusterName is immutable; create a new MysqlUser"))]
#[x_kube(validation = ("has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)", "name is immutable; create a new MysqlUser"))]
#[x_kube(validation = ("self.host == oldSelf.host", "host is immutable; create a new MysqlUser"))]
pub struct MysqlUserSpec {
    /// Name of the MysqlCluster in this namespace. Immutable.
    #[schemars(length(min = 1, max = 52), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub cluster_name: String,

    /// MySQL user name. Immutable. Default: metadata.name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 32), regex(pattern = r"^[A-Za-z0-9_][A-Za-z0-9_.@$+-]*$"))]
    pub name: Option<String>,

    /// Host part of the account: the clients that may log in, for example 10.0.% or 10.0.0.0/255.255.0.0. Immutable.
    /// Default: %, which is any client.
    #[serde(default = "any_host")]
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[A-Za-z0-9_.%:/-]+$"))]
    pub host: String,

    /// Name of the Secret in this namespace with the key password. If it does not exist, Baton generates it with the
    /// keys username, password, host, replica-host, port, database, uri and ca.crt. Baton never changes a Secret that it
    /// did not generate. Default: metadata.name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub secret_name: Option<String>,

    /// All privileges of the account. Baton revokes any others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    pub grants: Vec<Grant>,

    /// Time for which the previous password still works after a change, for example 1h. Needs MySQL 8.0.14 or later.
    /// Default: it stops working at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_old_password: Option<Duration>,

    /// Maximum number of simultaneous connections to each server (MAX_USER_CONNECTIONS). Default: no limit of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 100_000))]
    pub max_connections: Option<u32>,

    /// If true, the account can log in only over TLS (REQUIRE SSL). If false, Baton removes any such requirement.
    /// Default: a new account has none, and an existing account keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub require_tls: Option<bool>,

    /// If true, Baton takes over an account that already exists, and replaces its password and grants. An account with
    /// administrative privileges is never taken over. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopt: bool,

    /// Delete: the account and a generated Secret are deleted with this object. Retain: both are kept. Default: the Secret
    /// is kept, and so is an adopted account. An account that is a definer is locked instead of dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_deleted: Option<WhenDeleted>,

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

fn any_host() -> String {
    "%".to_owned()
}

/// Privileges on one database or table.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Grant {
    /// Name of the database; _ and % are not wildcards. Use "*" for the global privileges PROCESS, REPLICATION CLIENT,
    /// SHOW DATABASES, REPLICATION SLAVE and FLUSH_TABLES.
    #[schemars(length(min = 1, max = 64))]
    pub database: String,

    /// Name of a table or view, which must exist. Default: the whole database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub table: Option<String>,

    /// Privileges as in GRANT, in upper or lower case, for example `[SELECT, INSERT]` or `[ALL]`.
    #[schemars(length(min = 1, max = 32), inner(length(min = 1, max = 256)))]
    pub privileges: Vec<String>,
}

/// How an account or a database came to be managed by Baton.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Baton created it.
    Created,
    /// It existed before.
    Adopted,
}

/// State of the account.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlUserStatus {
    /// Value of metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Name of the account, as user@host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,

    /// Name of the Secret with the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,

    /// Created: Baton created the account. Adopted: it existed before. Absent until Baton manages the account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,

    /// The Secrets of spec.copySecretTo that Baton may have filled, as NAMESPACE/NAME. It empties one that leaves that list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secret_copies: Vec<String>,

    /// Ready (the account matches the spec and the Secret), Reconciling (Baton is waiting, usually for the cluster) and
    /// Stalled (an error needs your attention; see the message).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
