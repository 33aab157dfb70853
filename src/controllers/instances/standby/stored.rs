//! Converts between `status.standby` and the core's types. Performs no IO.

use super::super::{engine_view::EngineView, spec::Cluster};
use crate::{
    core::{
        instances::role::Role,
        model::standby::Mode,
        standby::side::{Phase, Side, Term},
    },
    v1alpha1::{
        MysqlClusterStatus,
        mysql_cluster::{
            standby as wire,
            standby::{ANNOTATION_RECOPY, StandbyStatus},
        },
    },
};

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

/// Returns the role of the cluster for the planner.
pub(in super::super) fn role(cluster: &Cluster, view: Option<&EngineView>) -> Role {
    let has_ready_head = |view: &EngineView| {
        let policy = &view.state.policy;
        let head = view.primary().filter(|(addr, _)| policy.head() == Some(addr));
        policy.instances.standby == mode(&cluster.status) && head.is_some_and(|(_, seen)| seen.channels.is_empty())
    };
    match cluster.side().map(|side| (side.phase, side.wants_primary)) {
        None if cluster.source.is_some() => Role::Undecided,
        None | Some((Phase::Primary, true)) => Role::Primary,
        Some((Phase::Primary | Phase::Demoting, _)) => Role::Demoting,
        Some((Phase::Copying, _)) => Role::Copying,
        Some((Phase::Standby | Phase::Promoting, _)) => {
            Role::Standby { head_is_ready: view.is_some_and(has_ready_head) }
        }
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
    Side {
        obstacle: None,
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn role_of(wanted: &str, phase: Option<&str>) -> Role {
        let object = json!({
            "metadata": { "name": "shop", "namespace": "prod", "uid": "1" },
            "spec": {
                "instances": { "image": "mysql:8.4", "storage": { "size": "20Gi" } },
                "standby": { "role": wanted, "server": { "host": "east.example.com", "secretName": "link" } },
            },
            "status": { "standby": phase.map(|phase| json!({ "id": "1", "term": 1, "phase": phase })) },
        });
        role(&Cluster::new(serde_json::from_value(object).unwrap()).unwrap(), None)
    }

    #[test]
    fn role_is_primary_only_if_both_the_spec_and_the_status_have_it() {
        assert_eq!(role_of("Primary", Some("Primary")), Role::Primary);
        assert_eq!(role_of("Primary", None), Role::Undecided);
        assert_eq!(role_of("Primary", Some("Copying")), Role::Copying);
        assert_eq!(role_of("Primary", Some("Promoting")), Role::Standby { head_is_ready: false });
        assert_eq!(role_of("Primary", Some("Demoting")), Role::Demoting);
        assert_eq!(role_of("Standby", Some("Primary")), Role::Demoting);
    }
}
