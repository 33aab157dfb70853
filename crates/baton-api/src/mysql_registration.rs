//! `MysqlRegistration`: what people and programs said about the servers of a cluster while it runs, mostly for a while. One
//! object for each cluster, named as it, so that neither its `MysqlCluster` nor the repository that keeps that changes.

mod deeds;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use super::mysql_cluster::{Maintenance, PromotionRule};

/// What is registered about a cluster and its servers. Entries whose time is over do not count, and go when the operator next
/// writes.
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
    doc = "What is registered about the MysqlCluster of the same name: servers that are left alone, promotion rules for a while, tags, pools.",
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct MysqlRegistrationSpec {
    /// Another name of the cluster in orchestrator's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[^/\s]+$"))]
    pub alias: Option<String>,

    /// Servers that Baton leaves alone, as those in spec.maintenance of the MysqlCluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["server".into()]))]
    pub downtimes: Vec<Rest>,

    /// The same, for servers that somebody works on: one owner at a time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["server".into()]))]
    pub maintenance: Vec<Rest>,

    /// Promotion rules of single servers. They win over all others but MustNot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["server".into()]))]
    pub candidates: Vec<Candidate>,

    /// Words about servers, for people and their programs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["server".into(), "name".into()]))]
    pub tags: Vec<Tag>,

    /// Servers in use for something.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<Pool>,

    /// What people and programs had Baton change about the cluster, newest last. Baton writes it down, and keeps the newest 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub changes: Vec<Deed>,
}

/// A server that is left alone for a while.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Rest {
    /// The server, as host:port.
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: String,

    /// Since when.
    pub since: Time,

    /// When it ends by itself.
    pub until: Time,

    /// Why, for people.
    #[schemars(length(min = 1, max = 256))]
    pub reason: String,

    /// Who, for people.
    #[schemars(length(min = 1, max = 128))]
    pub owner: String,
}

/// How much a server is wanted as primary for a while.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    /// The server, as host:port.
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: String,

    /// Must, Prefer, Neutral, PreferNot or MustNot become primary.
    pub rule: PromotionRule,

    /// When it ends by itself.
    pub until: Time,
}

/// A word about a server.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Tag {
    /// The server, as host:port.
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: String,

    /// Its name.
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[^~=,\s][^=,]*$"))]
    pub name: String,

    /// Its value; may be empty.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub value: String,
}

/// Servers that somebody uses for something.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Pool {
    /// Its name.
    #[schemars(length(min = 1, max = 128))]
    pub name: String,

    /// Its servers in this cluster, as host:port.
    #[schemars(length(max = 128), inner(length(min = 3, max = 262)))]
    pub servers: Vec<String>,

    /// When it ends by itself.
    pub until: Time,
}

/// Something that somebody had done.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Deed {
    /// When.
    pub at: Time,

    /// What, by the name that orchestrator's audit has for it: begin-downtime.
    // Any text: an older operator reads what a newer one wrote, and with it the downtimes.
    #[schemars(length(min = 1, max = 64))]
    pub what: String,

    /// To which server, as host:port. Without one to the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 262))]
    pub server: Option<String>,

    /// Author and client address. Not verified: any editor can write this field. The operator's log has the authenticated callers.
    #[schemars(length(max = 256))]
    pub by: String,

    /// What else there is to say.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 256))]
    pub said: String,
}

impl Rest {
    /// `server` is left alone from `since` to `until`.
    #[must_use]
    pub fn new(server: String, since: Timestamp, until: Timestamp, owner: String, reason: String) -> Self {
        Self { server, since: Time(since), until: Time(until), reason, owner }
    }
}

impl Candidate {
    /// The rule holds for `server` until then.
    #[must_use]
    pub fn new(server: String, rule: PromotionRule, until: Timestamp) -> Self {
        Self { server, rule, until: Time(until) }
    }
}

impl Pool {
    /// These servers are the pool `name` until then.
    #[must_use]
    pub fn new(name: String, servers: Vec<String>, until: Timestamp) -> Self {
        Self { name, servers, until: Time(until) }
    }
}

impl MysqlRegistrationSpec {
    /// What of it counts at `now`.
    #[must_use]
    pub fn at(mut self, now: Timestamp) -> Self {
        self.downtimes.retain(|rest| rest.until.0 > now);
        self.maintenance.retain(|rest| rest.until.0 > now);
        self.candidates.retain(|candidate| candidate.until.0 > now);
        self.pools.retain(|pool| pool.until.0 > now);
        self
    }

    /// Its downtimes and maintenance as `spec.maintenance` of the MysqlCluster has them: both count in the same way.
    #[must_use]
    pub fn rests(&self) -> Vec<Maintenance> {
        let entry = |rest: &Rest| Maintenance {
            servers: vec![rest.server.clone()],
            until: Time(rest.until.0),
            reason: rest.reason.clone(),
            owner: Some(rest.owner.clone()),
        };
        self.downtimes.iter().chain(&self.maintenance).map(entry).collect()
    }

    /// Ends downtimes and maintenance of these servers, `host:port` each: Baton leaves them alone for either.
    pub fn end_rests(&mut self, servers: &[String]) {
        self.downtimes.retain(|rest| !servers.contains(&rest.server));
        self.maintenance.retain(|rest| !servers.contains(&rest.server));
    }
}
