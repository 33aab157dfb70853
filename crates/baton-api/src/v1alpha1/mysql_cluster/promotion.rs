//! `spec.promotion`: the user's rules and limits for choosing a new primary.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::v1alpha1::common::Duration;

/// Rules and limits for choosing a new primary.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Promotion {
    /// Promotion rules. The first rule that matches a server applies. If none matches, the server gets the result of
    /// queries.promotionRule, or else Neutral.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub rules: Vec<PromotionRuleEntry>,

    /// Allowed location of the new primary: Anywhere (default), or in the same Region or Zone as the old primary.
    #[serde(default)]
    pub within: Within,

    /// Replication lag at or above which a replica is not promoted, for example 30s. Requires lagQuery. Default: no
    /// limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_lag: Option<Duration>,

    /// SQL query that returns a replica's lag in seconds, for example from a heartbeat table. Used for maxLag and
    /// routing.maxReplicaLag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4096))]
    pub lag_query: Option<String>,

    /// Handling of a candidate with unapplied transactions in its relay log. Wait (default): Baton promotes it after it
    /// has applied them. Refuse: Baton does not promote it.
    #[serde(default)]
    pub relay_log: RelayLog,
}

/// A promotion rule and the servers that it applies to.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PromotionRuleEntry {
    /// Selects the servers that the rule applies to. A server must match all fields that are set.
    #[serde(rename = "match")]
    pub matches: PromotionMatch,

    /// Preference for promoting these servers, highest first: Must, Prefer, Neutral, PreferNot, MustNot. Only MustNot
    /// excludes a server. Must does not prevent the promotion of another one.
    pub rule: PromotionRule,
}

/// Selects the servers that a promotion rule applies to. A server must match all fields that are set.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.host) || has(self.hostPattern) || has(self.zone) || has(self.region) || has(self.labels) || has(self.serverUuid)", "match must set at least one of host, hostPattern, zone, region, labels and serverUuid"))]
pub struct PromotionMatch {
    /// Glob that must match the server's whole host name or IP address, for example db-backup-*. The wildcard * matches
    /// any text, and ? matches one character.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[A-Za-z0-9._:*?-]+$')", "match.host must be a host name or IP address with optional * and ? wildcards"))]
    pub host: Option<String>,

    /// Case-insensitive, unanchored regular expression, for example ^db-(backup|report). Baton tries it on the server's
    /// address, its hostname variable and its report_host, each with and without the port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub host_pattern: Option<String>,

    /// Zone that the server must be in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub zone: Option<String>,

    /// Region that the server must be in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub region: Option<String>,

    /// Labels that the server's pod, or its entry in spec.servers, must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("minProperties" = 1, "maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,

    /// server_uuid that the server must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 36, max = 36))]
    #[x_kube(validation = ("self.matches('^[0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}$')", "serverUuid must be a UUID"))]
    pub server_uuid: Option<String>,
}

/// Preference for promoting a server, highest first.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotionRule {
    /// Highest preference. Other servers can still be promoted.
    Must,
    /// Preferred over neutral servers.
    Prefer,
    /// No preference.
    Neutral,
    /// Promoted only if no better candidate exists.
    PreferNot,
    /// Never promoted.
    MustNot,
}

/// Allowed location of the new primary, relative to the old one.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Within {
    /// No restriction.
    #[default]
    Anywhere,
    /// In the old primary's region.
    Region,
    /// In the old primary's zone.
    Zone,
}

/// Handling of a candidate with unapplied transactions in its relay log.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RelayLog {
    /// Wait until the candidate has applied its relay log.
    #[default]
    Wait,
    /// Exclude the candidate.
    Refuse,
}
