//! Converts between `status.standby` and the core's types. Performs no IO.

use super::super::spec::Cluster;
use crate::{
    api::{
        MysqlClusterStatus,
        mysql_cluster::standby::{self as wire, ANNOTATION_RECOPY, STANDBY_READY, StandbyStatus},
    },
    core::standby::{
        report::Reason,
        side::{Phase, Side, Term},
        topology::Mode,
    },
};

/// The reasons with which a standby does not follow at all.
const BLOCKING: [Reason; 6] = [
    Reason::SourceUnavailable,
    Reason::WrongSource,
    Reason::SourceTooNew,
    Reason::FellBehind,
    Reason::Diverged,
    Reason::ApplyFailed,
];

/// Checks whether no recovery may make a server writable.
pub(crate) fn is_read_only(status: &StandbyStatus) -> bool {
    matches!(status.phase, wire::Phase::Copying | wire::Phase::Standby | wire::Phase::Promoting)
}

/// Returns the effect of the status on the engine.
pub(crate) fn mode(cluster: &MysqlClusterStatus) -> Option<Mode> {
    let status = cluster.standby.as_ref()?;
    match status.phase {
        wire::Phase::Demoting => Some(Mode::Demoting),
        wire::Phase::Primary => {
            let opens = status.promoted_in_epoch == Some(cluster.epoch.unwrap_or_default());
            status.head.clone().filter(|_| opens).map(Mode::Opening)
        }
        _ => Some(Mode::Standby(status.head.clone())),
    }
}

impl Cluster {
    /// Returns the persisted state of a cluster with a source.
    pub(in super::super) fn side(&self) -> Option<Side> {
        self.status.standby.as_ref().map(|status| side(status, self))
    }
}

pub(super) fn side(status: &StandbyStatus, cluster: &Cluster) -> Side {
    let phase = match status.phase {
        wire::Phase::Copying => Phase::Copying,
        wire::Phase::Standby => Phase::Standby,
        wire::Phase::Promoting => Phase::Promoting,
        wire::Phase::Primary => Phase::Primary,
        wire::Phase::Demoting => Phase::Demoting,
    };
    // A set that cannot be parsed becomes the empty one, which no server has.
    let gtids = status.final_gtids.as_ref().map(|text| text.parse().unwrap_or_default());
    let ready = cluster.status.conditions.iter().find(|it| it.type_ == STANDBY_READY && it.status == "False");
    let blocks = |reason: &String| phase == Phase::Standby && BLOCKING.iter().any(|it| it.to_string() == *reason);
    Side {
        obstacle: ready.map(|it| it.reason.clone()).filter(blocks),
        id: status.id.clone(),
        phase,
        term: Term { number: status.term, holder: status.holder.clone(), gtids },
        wants_primary: cluster.source.as_ref().map_or(phase == Phase::Primary, |source| source.wants_primary(phase)),
        events: status.events.as_ref().map(|events| events.iter().cloned().collect()),
    }
}

/// Returns the cluster's `status.standby` with the fields of `side`.
pub(super) fn render(side: &Side, cluster: &Cluster) -> StandbyStatus {
    let phase = match side.phase {
        Phase::Copying => wire::Phase::Copying,
        Phase::Standby => wire::Phase::Standby,
        Phase::Promoting => wire::Phase::Promoting,
        Phase::Primary => wire::Phase::Primary,
        Phase::Demoting => wire::Phase::Demoting,
    };
    let first = || StandbyStatus { recopy: cluster.annotation(ANNOTATION_RECOPY).cloned(), ..StandbyStatus::default() };
    StandbyStatus {
        phase,
        term: side.term.number,
        id: side.id.clone(),
        holder: side.term.holder.clone(),
        final_gtids: side.term.gtids.as_ref().map(ToString::to_string),
        events: side.events.as_ref().map(|events| events.iter().cloned().collect()),
        ..cluster.status.standby.clone().unwrap_or_else(first)
    }
}
