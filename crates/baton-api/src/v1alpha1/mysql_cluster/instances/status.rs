//! `status.instances` and `status.rollout`. The instance controller continues from these fields after a leader change.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Resources;

/// State of one server that Baton runs.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct InstanceStatus {
    /// Name of the instance, its pod and its PersistentVolumeClaim.
    pub name: String,

    /// Pending: not part of the replication topology. Joining: catching up; it serves no reads and cannot be promoted.
    /// Member: a full member. Leaving: being removed; it serves no reads and cannot be promoted.
    pub membership: Membership,

    /// Current activity: Pending, Initializing, Restoring, Cloning, Starting, WarmingUp, CatchingUp, Running,
    /// Unreachable, Stopping, Stopped or Failed.
    pub state: String,

    /// Primary or Replica. Absent if the instance is not part of the replication topology.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,

    /// Address of the server, as host:port. It changes when the pod is recreated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,

    /// MySQL version that last ran on the volume. Absent until the instance has data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// Name of the entry of rollout.revisions that the instance runs or is being updated to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,

    /// Progress of the running clone in percent, in steps of 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clone_percent: Option<u32>,

    /// Used part of the volume in percent, rounded down to a multiple of 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_used_percent: Option<u32>,

    /// Reason why the instance does not work, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<ProblemStatus>,
}

/// Part that an instance takes in the replication topology.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Membership {
    /// The instance is not probed.
    #[default]
    Pending,
    /// The instance is attached as a replica and catches up.
    Joining,
    /// The instance is a full member.
    Member,
    /// The instance is being removed.
    Leaving,
}

/// A problem with the servers that Baton runs.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct ProblemStatus {
    /// Cause in CamelCase, for example ImagePullFailed. docs/conditions.md explains each one.
    pub reason: String,

    /// Description of the problem.
    pub message: String,

    /// Time since which the problem has had this reason.
    pub since: Time,
}

/// Progress of bringing the instances in line with the spec.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RolloutStatus {
    /// Number of instances that exist.
    pub count: u32,

    /// Number of working instances out of spec.instances.count, for example 2/3.
    pub ready: String,

    /// Number of instances that match the spec.
    pub updated: u32,

    /// Label selector of the instances' pods.
    pub selector: String,

    /// Short description of the current step, for example "cloning shop-3: 40%". Absent if there is nothing to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,

    /// Problem that keeps the instances from matching the spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<ProblemStatus>,

    /// Highest number that an instance has had. Numbers are not reused.
    pub last_number: u32,

    /// Name of the entry of revisions that matches the spec. Absent until the spec has passed validation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,

    /// The versions of spec.instances that are in use. A deleted pod is recreated from its instance's revision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<RevisionStatus>,

    /// PersistentVolumeClaims of removed instances that may hold data which exists nowhere else. Inspect and delete
    /// them. Baton deletes one that has no confirmed commit of its own within a week.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retained_claims: Vec<RetainedClaim>,

    /// MySQL options that came with the data, from an import, a backup or a clone. spec.instances.config overrides those
    /// that can be changed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inherited_options: BTreeMap<String, String>,
}

/// One version of the settings that a rolling update changes.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RevisionStatus {
    /// Hash of all settings.
    pub name: String,

    /// Hash of the settings that require a new pod: image, resources, PodTemplate, metrics and restart request.
    pub pod_hash: String,

    /// MySQL image.
    pub image: String,

    /// MySQL version in the image, once it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// MySQL options, including the derived innodb_buffer_pool_size.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub config: BTreeMap<String, String>,

    /// Resources of the MySQL container.
    pub resources: Resources,

    /// Content of the PodTemplate, as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<String>,

    /// Value of the annotation mysql.baton.dev/restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart: Option<String>,

    /// Whether the pods serve MySQL's metrics.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metrics: bool,
}

/// The PersistentVolumeClaim of a removed instance.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct RetainedClaim {
    /// Name of the PersistentVolumeClaim.
    pub name: String,

    /// Reason why the claim was kept.
    pub reason: String,
}
