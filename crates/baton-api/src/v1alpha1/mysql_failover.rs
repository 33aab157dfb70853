//! `MysqlFailover`: the record of one recovery. Baton creates it before it changes any server, and records each step in
//! its status. A user creates one to force a failover.

pub mod status;

use jiff::Timestamp;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use status::MysqlFailoverStatus;

use super::{ANNOTATION_ACKNOWLEDGED_BY, Expected, LABEL_FIRST_START};

/// Value of `spec.cause.analysis` for a failover that a user forces.
pub const FORCED: &str = "Forced";
/// Value of `spec.cause.analysis` for the record of a switchover.
pub const SWITCHOVER: &str = "Switchover";

/// Cluster, cause and options of the failover. Immutable.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlFailover",
    plural = "mysqlfailovers",
    shortname = "myf",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "The record of one failover of a MysqlCluster. Baton creates it for an automatic failover, and a user creates it to force one. Baton also creates one for each recovery of an intermediate primary, which users cannot request.",
    status = "MysqlFailoverStatus",
    selectable = ".spec.clusterName",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Cause", type_ = "string", json_path = ".spec.cause.analysis"),
    printcolumn(name = "Old-Primary", type_ = "string", json_path = ".status.oldPrimary"),
    printcolumn(name = "New-Primary", type_ = "string", json_path = ".status.newPrimary"),
    printcolumn(
        name = "Writable-Ms",
        type_ = "integer",
        json_path = ".status.timings.writable",
        description = "Time from the first sign of failure until clients could write again, in milliseconds"
    ),
    printcolumn(
        name = "Lost",
        type_ = "string",
        json_path = ".status.lost.known",
        description = "Known transaction loss: None, AtLeast (some were lost) or Unknown"
    ),
    printcolumn(name = "Acknowledged", type_ = "boolean", json_path = ".status.acknowledged", priority = 1),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self == oldSelf", "spec is immutable; create a new MysqlFailover"))]
#[x_kube(validation = ("self.role == 'Primary' || self.cause.analysis != 'Forced'", "role must be Primary for a forced failover"))]
#[x_kube(validation = ("!has(self.goneServers) || self.cause.analysis == 'Forced'", "goneServers is allowed only if cause.analysis is Forced"))]
pub struct MysqlFailoverSpec {
    /// Name of the MysqlCluster in this namespace.
    #[schemars(length(min = 1, max = 52), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub cluster_name: String,

    /// Cause of the failover. To force a failover, set analysis to Forced and give a reason.
    pub cause: FailoverCause,

    /// Role of the failed server. Primary (default): Baton promotes another server. IntermediatePrimary: the server was
    /// a replica with replicas of its own. Baton moves those to another source, and the primary and the epoch do not
    /// change.
    #[serde(default)]
    pub role: LostRole,

    /// Server to promote in a forced failover, as host:port. The failover is refused if this server is not eligible.
    /// Default: Baton chooses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub candidate: Option<String>,

    /// If true, no hooks run for this failover. Default: false.
    #[serde(default)]
    pub skip_hooks: bool,

    /// Servers that you declare permanently lost in a forced failover, as host:port. Baton assumes that they will never
    /// send a semi-sync ACK again, and does not wait for them. Confirmed commits that only they had are lost. If the
    /// old primary is listed, it counts as dead. The failover is refused if a listed server responds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(
            length(min = 3, max = 262),
            regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
        )
    )]
    pub gone_servers: Vec<String>,

    /// State of the cluster that you saw. The forced failover is refused if the primary has changed since. Default: the primary at
    /// the creation of this object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<Expected>,
}

impl MysqlFailover {
    /// Returns `status.startedAt`, or the creation time if that is not set.
    pub fn began(&self) -> Option<Timestamp> {
        let started = self.status.as_ref().and_then(|status| status.started_at.as_ref());
        started.map(|time| time.0).or(self.metadata.creation_timestamp.as_ref().map(|time| time.0))
    }

    /// Checks whether this recovery made the first primary of a new cluster writable. Nothing had failed in that case.
    pub fn is_first_start(&self) -> bool {
        let labeled = self.metadata.labels.as_ref().is_some_and(|labels| labels.contains_key(LABEL_FIRST_START));
        labeled && self.spec.cause.analysis != FORCED
    }

    /// Returns the user named in the `acknowledged-by` annotation, unless it is absent or empty.
    pub fn acknowledger(&self) -> Option<&str> {
        let annotations = self.metadata.annotations.as_ref()?;
        annotations.get(ANNOTATION_ACKNOWLEDGED_BY).map(String::as_str).filter(|name| !name.is_empty())
    }

    /// Checks whether this recovery is acknowledged, in its status or by annotation.
    pub fn acknowledged(&self) -> bool {
        // A switchover always counts as acknowledged, because a user requested it.
        let known = self.spec.cause.analysis == SWITCHOVER;
        known || self.status.as_ref().is_some_and(|status| status.acknowledged) || self.acknowledger().is_some()
    }
}

/// Role of the failed server.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum LostRole {
    /// The cluster's primary.
    #[default]
    Primary,
    /// A replica with replicas of its own.
    IntermediatePrimary,
}

/// Cause of a failover.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.analysis != 'Forced' || (has(self.reason) && self.reason != '')", "cause.reason is required for a forced failover"))]
#[x_kube(validation = ("self.analysis == 'Forced' || has(self.server)", "cause.server is required unless the failover is forced"))]
pub struct FailoverCause {
    /// Code of the detected problem, for example DeadPrimary, or Switchover for the record of a switchover. In an
    /// object that you create, it must be Forced.
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[A-Z][A-Za-z]*$"))]
    pub analysis: String,

    /// Address of the failed server, as host:port. In a forced failover, the default is the current primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub server: Option<String>,

    /// Reason for the failover. Free text, required in a forced failover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub reason: Option<String>,
}
