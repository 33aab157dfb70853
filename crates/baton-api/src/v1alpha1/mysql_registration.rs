//! `MysqlRegistration`: runtime settings for a cluster's servers, such as downtimes and tags, most of which expire.
//!
//! Each cluster has at most one, with the same name as its `MysqlCluster`. It is a separate object so that users and
//! scripts can change these settings without changing the `MysqlCluster` or its Git source.

mod audit;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use super::mysql_cluster::{Maintenance, PromotionRule};

/// Runtime settings for the MysqlCluster of the same name, set by hand or through the orchestrator-compatible API.
/// Expired entries have no effect, and are removed when Baton next updates this object.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlRegistration",
    plural = "mysqlregistrations",
    shortname = "myr",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "Settings registered at run time for the MysqlCluster of the same name: downtimes, maintenance windows, temporary promotion rules, tags and pools.",
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct MysqlRegistrationSpec {
    /// Additional name of the cluster in the orchestrator-compatible API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[^/\s]+$"))]
    pub alias: Option<String>,

    /// Server downtimes (orchestrator's begin-downtime). They have the same effect as spec.maintenance of the
    /// MysqlCluster: Baton does not promote, repair or automatically fail over these servers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["server".into()]))]
    pub downtimes: Vec<MaintenanceWindow>,

    /// Servers under maintenance (orchestrator's begin-maintenance), each with one owner at a time. The effect is the
    /// same as for downtimes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["server".into()]))]
    pub maintenance: Vec<MaintenanceWindow>,

    /// Temporary promotion rules for individual servers (orchestrator's register-candidate). They override all other
    /// rules, except a MustNot in the servers or promotion.rules of the MysqlCluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["server".into()]))]
    pub candidates: Vec<Candidate>,

    /// Name-value tags on servers, for use through the orchestrator-compatible API. They do not affect failover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["server".into(), "name".into()]))]
    pub tags: Vec<Tag>,

    /// Named groups of servers, for use through the orchestrator-compatible API. They do not affect failover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<Pool>,

    /// Audit log of the changes that users and scripts made to this cluster through Baton, oldest first. Baton writes
    /// it and keeps the latest 100 entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub changes: Vec<AuditEntry>,
}

/// A downtime or maintenance window of one server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// Address of the server, as host:port.
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: String,

    /// Start time, in RFC 3339 format. Informational: a future time does not delay the effect.
    pub since: Time,

    /// Expiry time, in RFC 3339 format.
    pub until: Time,

    /// Reason for the downtime or maintenance. Free text.
    #[schemars(length(min = 1, max = 256))]
    pub reason: String,

    /// Person or tool responsible. Free text.
    #[schemars(length(min = 1, max = 128))]
    pub owner: String,
}

/// A temporary promotion rule for one server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    /// Address of the server, as host:port.
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: String,

    /// Preference for promoting the server, highest first: Must, Prefer, Neutral, PreferNot, MustNot (never).
    pub rule: PromotionRule,

    /// Expiry time, in RFC 3339 format.
    pub until: Time,
}

/// A tag on one server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Tag {
    /// Address of the server, as host:port.
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: String,

    /// Name of the tag.
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[^~=,\s][^=,]*$"))]
    pub name: String,

    /// Value of the tag. May be empty.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub value: String,
}

/// A named group of servers.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Pool {
    /// Name of the pool.
    #[schemars(length(min = 1, max = 128))]
    pub name: String,

    /// Members of the pool that belong to this cluster, as host:port.
    #[schemars(length(max = 128), inner(length(min = 3, max = 262)))]
    pub servers: Vec<String>,

    /// Expiry time, in RFC 3339 format.
    pub until: Time,
}

/// An audit log entry.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AuditEntry {
    /// Time of the change.
    pub at: Time,

    /// Type of the change, named as in orchestrator's audit log, for example begin-downtime.
    // A string instead of an enum, so that an older operator can still parse this object, including its downtimes,
    // after a newer operator has written an unknown type.
    #[schemars(length(min = 1, max = 64))]
    pub what: String,

    /// Affected server, as host:port. Absent if the change applies to the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 262))]
    pub server: Option<String>,

    /// Name of the pod that had this address at the time of the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub pod: Option<String>,

    /// User and client address. Not verified, because anyone who can edit this object can write this field. The
    /// operator's log has the authenticated callers.
    #[schemars(length(max = 256))]
    pub by: String,

    /// Details of the change, for example the owner, reason and end of a downtime.
    #[serde(rename = "said", default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 256))]
    pub details: String,
}

impl MaintenanceWindow {
    /// Creates a downtime or maintenance window for `server`.
    pub fn new(server: String, since: Timestamp, until: Timestamp, owner: String, reason: String) -> Self {
        Self { server, since: Time(since), until: Time(until), reason, owner }
    }
}

impl Candidate {
    /// Creates a promotion rule for `server` that expires at `until`.
    pub fn new(server: String, rule: PromotionRule, until: Timestamp) -> Self {
        Self { server, rule, until: Time(until) }
    }
}

impl Pool {
    /// Creates a pool that expires at `until`.
    pub fn new(name: String, servers: Vec<String>, until: Timestamp) -> Self {
        Self { name, servers, until: Time(until) }
    }
}

impl MysqlRegistrationSpec {
    /// Returns the spec without the entries that have expired at `now`.
    pub fn at(mut self, now: Timestamp) -> Self {
        self.downtimes.retain(|rest| rest.until.0 > now);
        self.maintenance.retain(|rest| rest.until.0 > now);
        self.candidates.retain(|candidate| candidate.until.0 > now);
        self.pools.retain(|pool| pool.until.0 > now);
        self
    }

    /// Converts the downtimes and maintenance windows to entries of a `MysqlCluster`'s `spec.maintenance`, which have
    /// the same effect.
    pub fn rests(&self) -> Vec<Maintenance> {
        let entry = |rest: &MaintenanceWindow| Maintenance {
            servers: vec![rest.server.clone()],
            until: Time(rest.until.0),
            reason: rest.reason.clone(),
            owner: Some(rest.owner.clone()),
        };
        self.downtimes.iter().chain(&self.maintenance).map(entry).collect()
    }

    /// Removes both the downtimes and the maintenance windows of `servers`, given as `host:port`. Either one alone
    /// would keep a server excluded from automatic actions.
    pub fn end_rests(&mut self, servers: &[String]) {
        self.downtimes.retain(|rest| !servers.contains(&rest.server));
        self.maintenance.retain(|rest| !servers.contains(&rest.server));
    }
}
