//! The inputs of the planner: the spec, the persisted records, and what Kubernetes, the instance managers and the
//! engine report.

use std::collections::BTreeMap;

use super::{
    cause::{Cause, Problem},
    protocol::{Phase, Report},
    role::Role,
    settings::Config,
};
use crate::{
    model::{id::ServerAddr, version::Version},
    report::share::Share,
};

/// Everything that one plan is based on.
#[derive(Debug, Clone)]
pub struct State {
    /// Name of the cluster, which is the prefix of the instances' names.
    pub name: String,
    /// The desired state.
    pub spec: Spec,
    /// The persisted role of the cluster.
    pub role: Role,
    /// The revisions that have been accepted, by name.
    pub revisions: BTreeMap<String, Revision>,
    /// Result of checking the image and the options of `spec.target`.
    pub check: Check,
    /// The instances, ordered by number.
    pub instances: Vec<Instance>,
    /// Highest number that an instance has had.
    pub last_number: u32,
    /// Number of retained claims of removed instances.
    pub retained: usize,
    /// The claims of an earlier copy of the source that are not retained yet. [`Self::without_earlier_copy`] sets them.
    pub retired: Vec<u32>,
    /// Whether the status shows that the cluster has had a primary.
    pub had_primary: bool,
    /// Whether the status has a set of semi-sync replicas, from which the engine knows the servers that have every
    /// confirmed commit.
    pub has_membership: bool,
    /// State of the cluster's switchovers.
    pub switchover: Switchover,
    /// The engine's view, or `None` if no engine runs for the cluster.
    pub engine: Option<Engine>,
}

/// The parts of the spec that the planner reads.
#[derive(Debug, Clone)]
pub struct Spec {
    /// Desired number of instances.
    pub count: usize,
    /// The revision that the spec describes, or the reason why the spec is invalid.
    pub target: Result<Revision, Problem>,
    /// Whether the cluster has no servers other than its instances.
    pub standalone: bool,
    /// Whether the spec names a Secret with existing accounts.
    pub has_credentials: bool,
    /// Whether the instances are to be shut down.
    pub stopped: bool,
    /// Whether automatic actions are paused.
    pub paused: bool,
    /// Whether a user creates the switchover of a rolling update.
    pub manual: bool,
    /// Whether an instance is added for the duration of a rolling restart.
    pub surge: bool,
    /// Number of semi-sync ACKs that a commit needs. 0 if Baton does not manage semi-sync.
    pub acks: usize,
    /// Size of each volume in bytes.
    pub size: u64,
    /// Size up to which a volume grows automatically, in bytes. At least `size`.
    pub grow_to: u64,
    /// Name of the StorageClass. `None` accepts any.
    pub class: Option<String>,
    /// Time after which an unreachable replica is replaced, in milliseconds.
    pub replace_after_ms: u64,
}

/// One version of the settings that a rolling update changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revision {
    /// Hash of all settings.
    pub name: String,
    /// Hash of the settings that require a new pod.
    pub pod_hash: String,
    /// MySQL image.
    pub image: String,
    /// MySQL options.
    pub config: Config,
    /// Version in the image, if it is known.
    pub version: Option<Version>,
}

/// State of the pod that checks a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Check {
    /// There is no such pod.
    Absent,
    /// The check has not finished.
    Running,
    /// The image has this version and accepts the options.
    Passed(Version),
    /// The revision cannot be used.
    Failed(Problem),
}

/// State of a cluster's switchovers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Switchover {
    /// A new switchover may be requested.
    Idle,
    /// A switchover is due or running.
    Running,
    /// The last switchover of this rollout failed recently, with this message.
    Failed(String),
}

/// Membership of an instance in the replication topology that the failover engine manages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Membership {
    /// The engine does not know the instance.
    Pending,
    /// The engine starts replication on the instance, but does not promote it or route clients to it.
    Joining,
    /// The instance is a full member.
    Member,
    /// The engine moves semi-sync and reads away from the instance.
    Leaving,
}

/// The persisted state of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Membership in the replication topology.
    pub membership: Membership,
    /// Name of the revision that the pod is created from. `None` if the instance was just discovered from its claim.
    pub revision: Option<String>,
    /// Version that last ran on the volume. `None` until the instance has data.
    pub version: Option<Version>,
}

/// One instance.
#[derive(Debug, Clone)]
pub struct Instance {
    /// Number in the instance's name.
    pub number: u32,
    /// The persisted state.
    pub record: Record,
    /// The fault that the last plan found, and its age in milliseconds.
    pub last_fault: Option<(Cause, u64)>,
    /// The PersistentVolumeClaim.
    pub claim: Option<Claim>,
    /// The pod.
    pub pod: Option<Pod>,
    /// The manager's report, or `None` if it did not respond.
    pub report: Option<Report>,
    /// The engine's view of the server, or `None` if the engine does not know it.
    pub server: Option<Server>,
}

/// A PersistentVolumeClaim.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// Content of the volume according to the claim's annotation.
    pub data: Data,
    /// Whether the claim is bound.
    pub bound: bool,
    /// Whether a user has deleted the claim. It stays while a pod uses it.
    pub deleting: bool,
    /// Size that Baton has requested, in bytes.
    pub requested: u64,
    /// Actual size in bytes.
    pub capacity: u64,
    /// Name of the StorageClass.
    pub class: Option<String>,
    /// Whether the claim was created without naming a StorageClass.
    pub default_class: bool,
    /// False if the API server has refused to expand the claim.
    pub expandable: bool,
}

/// Content of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Data {
    /// Baton created the claim, and no client has written to it.
    Empty,
    /// The volume has the data of this version.
    Of(Version),
    /// The claim has no annotation, so it may hold data.
    Unknown,
}

/// A pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pod {
    /// [`Revision::pod_hash`] of the revision that the pod was created from.
    pub hash: String,
    /// Whether the pod is being deleted.
    pub deleting: bool,
    /// Whether the pod has terminated for good, for example after the kubelet evicted it.
    pub ended: bool,
    /// Address of the server, once the pod has an IP address.
    pub address: Option<ServerAddr>,
    /// Reason why the pod does not run.
    pub problem: Option<Problem>,
}

/// The engine's view of the cluster.
#[derive(Debug, Clone, Default)]
pub struct Engine {
    /// The primary, if it is known and responds.
    pub primary: Option<Primary>,
    /// Whether a failover, a switchover or another recovery is running.
    pub recovering: bool,
    /// Whether a server is being rebuilt.
    pub rebuilding: bool,
    /// Servers that can be cloned, best first, with their versions. The donor of a running rebuild is not among them.
    pub donors: Vec<(ServerAddr, Version)>,
}

/// A primary that responds.
#[derive(Debug, Clone)]
pub struct Primary {
    /// MySQL version.
    pub version: Version,
    /// Whether clients can write.
    pub writable: bool,
    /// Number of semi-sync ACKs that a commit waits for now.
    pub wait_count: usize,
    /// Number of replicas that send ACKs now.
    pub acking: usize,
    /// Whether Baton lets writes go on while no replica can send ACKs, as with `durability.mode: Auto`.
    pub may_run_alone: bool,
}

/// The engine's view of one server.
#[derive(Debug, Clone, Default)]
pub struct Server {
    /// Whether the server is the primary, even if it does not respond.
    pub primary: bool,
    /// Whether the last probe succeeded.
    pub responds: bool,
    /// Whether the server replicates directly from the primary, without significant lag.
    pub caught_up: bool,
    /// Whether the server sends semi-sync ACKs now.
    pub acks: bool,
    /// Whether the server is in the persisted set of semi-sync replicas.
    pub listed: bool,
    /// Whether the server may be promoted.
    pub promotable: bool,
    /// Whether the server is read-only and proven to have nothing that the primary lacks.
    pub redundant: bool,
    /// Handling of the server's errant transactions, if it has any.
    pub errant: Option<Errant>,
    /// A replication error that a restart does not fix.
    pub replication_error: Option<String>,
    /// Whether the server lacks transactions that are not in the primary's binary logs, so that only a clone can help.
    pub stale: bool,
    /// Whether the server signals a possible loss of its relay log, but has provably caught up since.
    pub recovered: bool,
    /// Whether the server is under maintenance.
    pub maintenance: bool,
    /// Zone of the server.
    pub zone: Option<String>,
}

/// Handling of a server with errant transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Errant {
    /// The server's data will not be overwritten.
    Kept,
    /// The engine may still rebuild the server in place.
    Rebuildable,
    /// The engine is rebuilding the server.
    Rebuilding,
}

impl State {
    /// Returns the name of an instance.
    pub fn name_of(&self, instance: &Instance) -> String {
        format!("{}-{}", self.name, instance.number)
    }

    /// Returns the primary if it responds.
    pub fn primary(&self) -> Option<&Primary> {
        self.engine.as_ref()?.primary.as_ref()
    }

    /// Returns the instance that is the primary.
    pub fn primary_instance(&self) -> Option<&Instance> {
        self.instances.iter().find(|instance| instance.is_primary())
    }

    /// Returns the instances that are not being removed.
    pub fn active(&self) -> impl Iterator<Item = &Instance> + Clone {
        self.instances.iter().filter(|instance| instance.record.membership != Membership::Leaving)
    }

    /// Returns the revision that an instance runs or is being updated to.
    pub(crate) fn revision_of(&self, instance: &Instance) -> Option<&Revision> {
        self.revisions.get(instance.record.revision.as_ref()?)
    }

    /// Checks whether clients can write to the primary.
    pub fn is_writable(&self) -> bool {
        self.primary().is_some_and(|primary| primary.writable)
    }

    /// Checks whether commits can continue without an instance.
    pub(crate) fn can_spare(&self, instance: &Instance) -> bool {
        let acks = |instance: &Instance| instance.server.as_ref().is_some_and(|server| server.acks);
        // The engine counts a replica as acknowledging until it has shut down, so subtract those that are terminating.
        let ends =
            |other: &&Instance| other.number == instance.number || other.pod.as_ref().is_none_or(|it| it.deleting);
        let ending = self.instances.iter().filter(ends).filter(|other| acks(other)).count();
        !acks(instance) || self.primary().is_some_and(|it| it.may_run_alone || it.acking >= it.wait_count + ending)
    }
}

impl Instance {
    /// Checks whether the volume has had data that clients may have written to.
    pub fn had_data(&self) -> bool {
        self.record.version.is_some() || self.claim.as_ref().is_some_and(|claim| claim.data != Data::Empty)
    }

    /// Returns the version that last ran on the volume.
    pub fn version(&self) -> Option<Version> {
        let annotated = match self.claim.as_ref().map(|claim| claim.data) {
            Some(Data::Of(version)) => Some(version),
            _ => None,
        };
        self.record.version.or(annotated)
    }

    /// Returns the version in the pod's image.
    pub fn image_version(&self) -> Option<Version> {
        self.report.as_ref()?.version.as_ref()?.parse().ok()
    }

    /// Checks whether the manager reports this phase.
    pub fn is(&self, phase: Phase) -> bool {
        self.report.as_ref().is_some_and(|report| report.phase == phase)
    }

    /// Checks whether the instance is the primary, even if it does not respond.
    pub fn is_primary(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.primary)
    }

    /// Checks whether the server can only catch up by a clone.
    pub(super) fn is_stale(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.stale)
    }

    /// Checks whether the instance is a full member that is the responding primary or an up-to-date replica.
    pub fn works(&self) -> bool {
        let serves =
            |server: &Server| server.responds && server.errant.is_none() && (server.primary || server.caught_up);
        self.record.membership == Membership::Member
            && self.pod.as_ref().is_some_and(|pod| !pod.deleting)
            && self.server.as_ref().is_some_and(serves)
    }

    /// Returns the loaded part of the buffer pool, while a restarted replica loads it.
    pub fn warming(&self) -> Option<Share> {
        self.report.as_ref().filter(|_| self.is(Phase::Running) && !self.is_primary())?.warming
    }

    /// Checks whether the instance is under maintenance or being rebuilt, so that the planner must leave it alone.
    pub fn is_exempt(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.maintenance || server.errant == Some(Errant::Rebuilding))
    }
}
