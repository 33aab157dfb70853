//! Collects the facts for [`Side::next`] and for the choice of the head. Performs no IO.

use super::{
    super::{engine_view::EngineView, spec::Cluster},
    stored,
};
use crate::{
    backup::standby::event_hash,
    controllers::model::is_finished,
    core::{
        instances::state::{Instance, Membership, State},
        model::{gtid::GtidSet, id::ServerAddr},
        standby::{
            feed::is_related,
            head,
            report::{Report, Source},
            side::{Facts, Phase, Side},
            topology,
        },
    },
};

const OPEN_TRANSACTIONS: &str = "checking that no XA transaction is open; if that lasts, turn \
    innodb_status_output_locks off on the primary, end the transactions that XA RECOVER and \
    information_schema.INNODB_TRX list there, and check its log";

/// The observations of one reconciliation.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) state: &'a State,
    pub(super) view: Option<&'a EngineView>,
}

fn report(instance: &Instance) -> Option<&Report> {
    instance.report.as_ref()?.standby.as_deref()
}

fn address(instance: &Instance) -> Option<&ServerAddr> {
    instance.pod.as_ref()?.address.as_ref()
}

impl<'a> Inputs<'a> {
    pub(super) fn reports(&self) -> impl Iterator<Item = &'a Report> + use<'a> {
        self.state.instances.iter().filter_map(report)
    }

    /// Returns the head of a standby, or else the primary.
    pub(super) fn head(&self) -> Option<&'a Instance> {
        match self.cluster.status.standby.as_ref().and_then(|status| status.head.as_ref()) {
            Some(name) => self.state.instances.iter().find(|instance| self.state.name_of(instance) == *name),
            None => self.state.primary_instance(),
        }
    }

    pub(super) fn head_report(&self) -> Option<&'a Report> {
        self.head().and_then(report)
    }

    /// Returns the source with the highest term. Of several, the head's reading is the most recent.
    pub(super) fn source(&self) -> Option<&'a Source> {
        let head = self.head_report();
        let all = self.reports().chain(head).filter_map(|report| report.source.as_ref());
        let term = |source: &Source| source.side.as_ref().map(|side| side.term.number);
        // The other instances read the source rarely, so they cannot show that it is available.
        let known = self.cluster.status.standby.as_ref().map(|status| status.term);
        let stale = head.is_some_and(|head| head.checked && head.source.is_none());
        all.max_by_key(|source| term(source)).filter(|source| !stale || term(source) > known)
    }

    fn has_data(&self) -> bool {
        self.state.instances.iter().any(Instance::had_data)
    }

    fn executed(&self) -> GtidSet {
        self.reports().fold(GtidSet::default(), |all, report| all.union(&report.executed))
    }

    /// Checks whether a source has this cluster's data. A mistyped source must not make a primary stop.
    pub(super) fn is_related(&self, source: &Source) -> bool {
        let own = self.executed();
        !self.has_data() || !own.is_empty() && is_related(&own, &source.gtids)
    }

    /// Checks whether the source's repository shows that there is no other side. A silent server shows nothing.
    fn is_source_absent(&self) -> bool {
        let has_repository = self.cluster.source.as_ref().is_some_and(|spec| spec.repository().is_some());
        has_repository && self.reports().any(|report| report.checked && report.source_is_absent)
    }

    /// Checks whether a side that holds the term has been out of service for long.
    fn had_long_outage(&self, side: &Side) -> bool {
        let with_data = self.state.instances.iter().filter(|it| it.report.as_ref().is_some_and(|it| it.has_data));
        // An instance that has missed a change of the term knows nothing about the time since.
        let is_current = |it: &&Report| it.stored.as_ref().is_some_and(|it| it.term.number == side.term.number);
        let mut reports = with_data.filter_map(report).filter(is_current).peekable();
        match side.phase {
            // No server starts before its manager has tried to read the other side.
            Phase::Primary => {
                let is_out = reports.peek().is_some() && reports.all(|it| it.long_outage);
                is_out && !self.state.is_serving() && self.reports().any(|it| it.checked)
            }
            _ => reports.peek().is_none() || reports.any(|it| it.long_outage),
        }
    }

    /// Returns the next state, or `None` if the cluster has no source or its role cannot be determined yet.
    pub(super) fn next_side(&self) -> Option<Side> {
        let (spec, known) = (self.cluster.source.as_ref(), self.cluster.side());
        let on_volumes = self.reports().filter_map(|report| report.stored.as_ref()).max_by_key(|it| it.term.number);
        // An instance that was down during a promotion can return after the source was removed from the spec.
        let former_id = self.cluster.status.former_side_id.as_ref();
        let newer = on_volumes
            .filter(|it| known.as_ref().map_or(former_id.is_none(), |known| it.term.number > known.term.number));
        let known = newer.cloned().or(known);
        // Without a source in the spec, a standby stays one.
        let Some(spec) = spec else { return known.filter(|side| side.phase != Phase::Primary) };
        let source = self.source().filter(|_| !spec.is_import());
        let mut facts = Facts {
            wants_primary: spec.wants_primary(known.as_ref().map_or(Phase::Copying, |side| side.phase)),
            peer: source.filter(|source| self.is_related(source)).and_then(|source| source.side.as_ref()),
            has_data: self.has_data(),
            executed: self.executed(),
            ..Facts::default()
        };
        let Some(side) = known else {
            let is_running = self.view.is_some();
            let is_clear = is_running || !facts.has_data && (!facts.wants_primary || spec.is_import());
            let first = Side::first(
                former_id.unwrap_or(&self.cluster.uid),
                &facts,
                source.is_some() || spec.is_import(),
                is_running,
            );
            // An empty primary would never yield to the other side, because they have no transaction in common.
            let is_checked = |it: &Report| it.checked && (facts.has_data || source.is_some());
            return (is_clear || self.is_source_absent() || self.reports().any(is_checked))
                .then(|| self.with_events(first.next(&facts)));
        };
        facts.peer.take_if(|peer| peer.id == side.id);
        facts.may_be_replaced =
            !spec.is_import() && facts.peer.is_none() && !self.is_source_absent() && self.had_long_outage(&side);
        (facts.accepted_loss, facts.fenced, facts.finished) =
            (spec.accepted_loss(&side), self.fenced().ok(), self.finished(&side).ok());
        Some(self.with_events(side.next(&facts)))
    }

    /// Adds the scheduled events of a writable primary.
    fn with_events(&self, side: Side) -> Side {
        let probed = self.view.and_then(EngineView::primary).map(|(_, seen)| seen);
        let seen =
            probed.filter(|seen| side.phase == Phase::Primary && seen.settings.writable() && !seen.setup.pending);
        let Some(events) = seen.map(|seen| &seen.setup.events) else { return side };
        // After a failover, the events are disabled until the engine has restored them.
        let mut hashes = Vec::from_iter(events.enabled.iter().map(|it| event_hash(&it.schema, &it.name)));
        let waiting = events.replica_side_disabled.iter().map(|it| event_hash(&it.schema, &it.name));
        hashes.extend(waiting.filter(|hash| side.events.as_ref().is_some_and(|known| known.contains(hash))));
        Side { events: Some(hashes.into_iter().collect()), ..side }
    }

    /// Returns the engine's view if it reflects the persisted state, and no recovery can still make a server writable.
    fn settled_view(&self) -> Option<&'a EngineView> {
        let status = &self.cluster.status;
        let epoch = |view: &EngineView| view.state.view.as_ref().and_then(|it| i64::try_from(it.epoch.0).ok());
        let current = |view: &&EngineView| {
            view.state.policy.instances.standby == stored::mode(status)
                && epoch(view) >= status.epoch
                && !view.is_recovering()
        };
        self.view.filter(current)
    }

    /// Returns the final transactions of a demoted primary, or the reason why they are not known yet.
    pub(super) fn fenced(&self) -> Result<GtidSet, String> {
        let last = self.cluster.status.last_failover.as_ref();
        let view = self.settled_view().filter(|_| last.is_none_or(is_finished));
        let state = &view.ok_or("a recovery is running, or the servers have not been probed")?.state;
        let all = topology::final_set(&state.snapshot, &state.policy)?;
        match self.head_report().ok_or("the primary's manager does not respond")? {
            report if report.may_commit => Err(OPEN_TRANSACTIONS.to_owned()),
            report if report.executed != all => {
                Err("waiting for the primary's manager to report the last transactions".to_owned())
            }
            _ => Ok(all),
        }
    }

    /// Returns the transactions of a head that can be made writable, or the reason why the promotion waits.
    pub(super) fn finished(&self, side: &Side) -> Result<GtidSet, String> {
        let is_done = |it: &&Report| it.finished && it.stored.as_ref().is_some_and(|it| it.term == side.term);
        let report = self.head_report().filter(is_done).ok_or("applying the source's last transactions")?;
        let has_head = |view: &&EngineView| view.primary().map(|it| it.0) == self.head().and_then(address);
        let state = &self.settled_view().filter(has_head).ok_or("waiting for a probe of the head")?.state;
        topology::require_in_line(&state.snapshot, &state.policy, &report.executed).map(|()| report.executed.clone())
    }

    /// Returns the name of the instance that must be the head.
    pub(super) fn choose_head(&self) -> Option<String> {
        let (state, current) = (self.state, self.head());
        let eligible = |it: &&Instance| {
            it.record.membership == Membership::Member
                && it.pod.as_ref().is_some_and(|pod| !pod.deleting)
                && !it.is_exempt()
        };
        let addresses = Vec::from_iter(state.instances.iter().filter(eligible).filter_map(address));
        let view = self.view.filter(|_| current.is_none() || !state.spec.paused && !state.spec.stopped);
        let chosen = view.and_then(|view| head::choose(&view.state.snapshot, current.and_then(address), &addresses));
        let chosen = state.instances.iter().find(|instance| chosen.is_some() && address(instance) == chosen);
        chosen.or(current).map(|instance| state.name_of(instance))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::controllers::instances::state::tests::{member, writable_state};

    /// Returns the next phase of a side with role Primary that serves nothing, and whose managers send `reports`.
    fn next_phase(route: &Value, phase: Option<&str>, reports: &[Report]) -> Option<Phase> {
        let mut standby = route.clone();
        standby["role"] = json!("Primary");
        let object = json!({
            "metadata": { "name": "shop", "namespace": "prod", "uid": "1" },
            "spec": { "instances": { "image": "mysql:8.4", "storage": { "size": "20Gi" } }, "standby": standby },
            "status": { "standby": phase.map(|phase| json!({ "id": "1", "holder": "1", "term": 1, "phase": phase })) },
        });
        let cluster = Cluster::new(serde_json::from_value(object).unwrap()).unwrap();
        let instance = |(number, report): (u32, &Report)| {
            let mut instance = member(number);
            instance.record.version.take_if(|_| phase.is_none());
            instance.report.as_mut().unwrap().standby =
                Some(Box::new(Report { stored: cluster.side(), ..report.clone() }));
            instance
        };
        let mut state = writable_state((1..).zip(reports).map(instance).collect());
        state.engine = None;
        Inputs { cluster: &cluster, state: &state, view: None }.next_side().map(|side| side.phase)
    }

    #[test]
    fn silence_of_the_other_side_is_not_its_absence() {
        let server = json!({ "server": { "host": "west.example.com", "secretName": "link" } });
        let repository = json!({ "repository": { "volume": { "claimName": "west" } } });
        let silent = Report { checked: true, ..Report::default() };
        let absent = || Report { source_is_absent: true, ..silent.clone() };
        assert_eq!(next_phase(&server, None, &[absent()]), None, "as the manager of an earlier release reports it");
        assert_eq!(next_phase(&repository, None, &[absent()]), Some(Phase::Primary));

        let stopped = || Report { long_outage: true, ..silent.clone() };
        assert_eq!(next_phase(&server, Some("Primary"), &[stopped()]), Some(Phase::Demoting));
        assert_eq!(next_phase(&server, Some("Primary"), &[stopped(), silent.clone()]), Some(Phase::Primary));
        assert_eq!(next_phase(&server, Some("Demoting"), &[stopped(), silent.clone()]), Some(Phase::Demoting));
        assert_eq!(next_phase(&server, Some("Demoting"), &[]), Some(Phase::Demoting));
        let no_archive = Report { long_outage: true, ..absent() };
        assert_eq!(next_phase(&repository, Some("Demoting"), &[no_archive]), Some(Phase::Primary));
    }
}
