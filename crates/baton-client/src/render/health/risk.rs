//! The fixed set of risks that a finding can report, and the risk of each analysis.

use baton_core::diagnose::analysis::code::{Code, Severity};

/// Urgency of a finding or of a cluster, most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Clients cannot write, or may be writing to the wrong server.
    Critical,
    /// Clients can write, but something is broken, or a protection against the next failure is missing.
    Major,
    /// The cluster is still protected, but has less in reserve.
    Warning,
    /// Baton has not observed the cluster, or a part of it.
    Unknown,
    /// Baton is creating the servers, or copying their data.
    Creating,
    /// The user has stopped the servers.
    Stopped,
    /// The user has disabled automatic failover, or has asked for a single instance.
    Disabled,
    /// There is no finding.
    Healthy,
}

impl Level {
    /// Checks whether the level reports a fault, and not a choice of the user or a lack of observations.
    pub fn is_problem(self) -> bool {
        self <= Self::Warning
    }

    /// Returns the level's name in lower case.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Major => "major",
            Self::Warning => "warning",
            Self::Unknown => "unknown",
            Self::Creating => "creating",
            Self::Stopped => "stopped",
            Self::Disabled => "failover off",
            Self::Healthy => "healthy",
        }
    }
}

/// The part of a cluster's service that a risk affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    /// Whether clients can use the database now.
    Writes,
    /// Whether the cluster would recover from the loss of its primary.
    Failover,
    /// Whether confirmed commits would survive the loss of a server.
    Durability,
    /// Whether the data could be restored from the repository.
    Backups,
    /// Whether Baton observes the cluster and applies its spec.
    Management,
}

impl Area {
    /// Returns the area's name in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Writes => "writes",
            Self::Failover => "failover",
            Self::Durability => "durability",
            Self::Backups => "backups",
            Self::Management => "management",
        }
    }
}

macro_rules! risks {
    ($($name:ident, $level:ident, $area:ident, $sentence:literal;)+) => {
        /// The consequence of a finding for the user, worst first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Risk {
            $(#[doc = $sentence] $name,)+
        }

        impl Risk {
            /// Every risk, worst first.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+];

            /// Returns the machine-readable name, for example `NoFailover`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)+ }
            }

            /// Returns the urgency.
            pub const fn level(self) -> Level {
                match self { $(Self::$name => Level::$level,)+ }
            }

            /// Returns the affected area.
            pub const fn area(self) -> Area {
                match self { $(Self::$name => Area::$area,)+ }
            }

            /// Returns the statement of what the user risks.
            pub const fn sentence(self) -> &'static str {
                match self { $(Self::$name => $sentence,)+ }
            }
        }
    };
}

risks! {
    TwoPrimaries, Critical, Writes, "Two servers may accept writes, and the writes of only one can be kept.";
    NoWrites, Critical, Writes, "Clients cannot write, or Baton cannot confirm that they can.";
    NoConnections, Critical, Writes, "A server accepts no new clients.";
    NotManaged, Major, Failover, "Baton does not manage this cluster, so it would not fail over.";
    NoFailover, Major, Failover, "No automatic failover is possible, so the loss of the primary stops writes.";
    DataAtRisk, Major, Durability, "Confirmed commits may exist only on the primary, and would be lost with it.";
    Diverging, Major, Durability, "A replica has or accepts writes that the primary lacks.";
    VolumeFull, Major, Writes, "A server's volume is full or nearly full, which stops its commits.";
    FailoverAtRisk, Major, Failover, "A failover might be held back, wait, fail or leave a replica behind.";
    ArchiveStalled, Major, Backups, "The newest transactions cannot be restored from the repository.";
    BackupLate, Major, Backups, "The repository has no current backup.";
    RestoreTestFailed, Major, Backups, "The last restore test has failed, so a real restore may fail too.";
    StandbyNotReady, Major, Durability, "The standby or import is not in step, so a promotion could lose commits.";
    CreationBlocked, Major, Management, "Baton cannot create or start the servers.";
    SpecNotApplied, Major, Management, "A part of the spec or a route to the primary is not in force.";
    Degraded, Major, Failover, "A server is broken or misconfigured, which may impair reads or the next failover.";
    SwitchingOver, Warning, Writes, "A switchover is in progress, and writes pause until it ends.";
    ReplicaDown, Warning, Failover, "A replica is down or not replicating, so fewer can replace the primary.";
    InstancesNotUpToDate, Warning, Management, "An instance does not work, or does not match the spec.";
    HookFailing, Warning, Failover, "A hook has failed or cannot run, so its work may be missing.";
    ProxyDegraded, Warning, Writes, "The proxy is impaired, so a switchover may close connections.";
    SharedNode, Warning, Failover, "Instances share a node, so the loss of that node stops writes.";
    WeakSetting, Warning, Failover, "A server's settings would make the next failure harder to recover from.";
    Unobserved, Unknown, Management, "Baton has not observed the current state yet.";
    Creating, Creating, Management, "The cluster is still being set up.";
    Stopped, Stopped, Management, "The servers are stopped, as the spec asks.";
    FailoverOff, Disabled, Failover, "Baton would not fail over, as configured.";
}

impl Risk {
    /// Returns the risk of the analysis `code`. A code that this version does not know is `Degraded`.
    pub(super) fn of_analysis(code: &str) -> Self {
        let Some(code) = Code::ALL.iter().find(|known| known.name() == code) else { return Self::Degraded };
        match code {
            Code::WatchingAnew => Self::Unobserved,
            Code::SplitBrainSuspected | Code::TwoWritable => Self::TwoPrimaries,
            Code::Saturated | Code::NoNewConnections => Self::NoConnections,
            Code::AllPrimaryReplicasNotReplicating
            | Code::AllPrimaryReplicasNotReplicatingOrDead
            | Code::AllCoPrimaryReplicasNotReplicating
            | Code::PrimarySingleReplicaNotReplicating
            | Code::PrimarySingleReplicaDead
            | Code::NotEnoughValidSemiSyncReplicas => Self::DataAtRisk,
            Code::ReplicaWritable | Code::ErrantTransactions => Self::Diverging,
            Code::DiskFull => Self::VolumeFull,
            _ => match code.row().severity {
                Severity::Critical => Self::NoWrites,
                Severity::Major => Self::Degraded,
                Severity::Warning => Self::WeakSetting,
            },
        }
    }
}
