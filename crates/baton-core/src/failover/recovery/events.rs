//! Handlers of the failover state machine for the results of actions on servers, and for periodic probes of replicas.

use super::{
    Outcome, StepRecord,
    machine::{Gate, Machine, Stage},
    member::{LastError, Member, receivers_stopped, receives_only_from},
};
use crate::model::{
    action::{Action, ActionError},
    id::ServerAddr,
    observation::{ApplyRate, FailureKind, Observation},
    snapshot::lost_transactions::{LostTransactions, Outage},
    time::Mono,
};

impl Machine {
    /// Handles a periodic probe of a replica.
    ///
    /// A user or a server restart may have started a receiver that this recovery stopped. The replica can then send
    /// ACKs to the old primary again, and its known GTID set is incomplete, so it must be stopped again.
    pub(super) fn on_replica_probed(&mut self, gate: Gate, server: &ServerAddr, probe: &Observation) {
        if self.is_old_primary(server) {
            self.on_old_displaced();
            return;
        }
        let new_primary = self.record.new_primary.clone();
        if self.stage == Stage::Reopen {
            self.check_objection(server, probe);
        }
        self.note_connect_error(server, probe);
        self.members.get_mut(server).into_iter().for_each(|member| member.responded = true);
        if probe.channels.iter().any(|channel| self.is_catch_up_channel(server, channel)) {
            return;
        }
        let stage = self.stage;
        let Some(member) = self.members.get_mut(server) else { return };
        member.apply_fresh_probe(probe, new_primary.as_ref());
        let newer = member.probe.as_ref().is_none_or(|known| probe.began() > known.at);
        if newer && member.link.follows && stage == Stage::Promote && receivers_stopped(probe) {
            // The replica restarted with its receiver stopped. Repoint it again: nothing else will, and the new primary
            // may be waiting for its ACK.
            (member.link.follows, member.link.stopped, member.failures) = (false, true, 0);
            member.probe = Some(probe.clone());
        }
        let chosen = new_primary.is_some() && matches!(stage, Stage::Fence | Stage::Promote);
        let left = member.link.stopped && !member.link.follows || member.is_exempt() && chosen;
        if newer && left && !receives_only_from(probe, new_primary.as_ref()) {
            member.reset_link();
            if !self.has_fencing_quorum() {
                self.fence_again_unless_writable(gate);
            }
        }
    }

    pub(super) fn on_acted(&mut self, gate: Gate, server: &ServerAddr, result: Result<Box<Observation>, ActionError>) {
        let Some((action, started)) = self.in_flight.remove(server) else {
            return;
        };
        let result = match result {
            Ok(probe) if self.is_old_primary(server) && !self.record.is_old(&probe) => {
                let reason = "a server with a different server_uuid now has this address".to_owned();
                Err(ActionError::Precondition { server: server.clone(), reason })
            }
            result => result,
        };
        let outcome = match &result {
            Ok(_) => Outcome::Done,
            Err(error) => Outcome::Failed(error.to_string()),
        };
        let step = StepRecord {
            step: action.name().to_owned(),
            server: server.clone(),
            started_ms: started.since_ms(self.clock.first_sign),
            took_ms: gate.now.since_ms(started),
            outcome,
        };
        self.record.note_attempt(step, result.as_ref().err());
        if result.as_ref().is_err_and(|error| error.contact() == Some(FailureKind::Silent)) {
            *self.timeouts.entry(server.clone()).or_default() += 1;
        }
        self.note_adoption(gate, server, &action, result.as_ref().err());
        if self.is_old_primary(server) {
            self.on_old_acted(gate, &action, result);
            return;
        }
        self.on_member_acted(gate, server, (&action, started), result);
    }

    fn on_member_acted(
        &mut self,
        gate: Gate,
        server: &ServerAddr,
        (action, began): (&Action, Mono),
        result: Result<Box<Observation>, ActionError>,
    ) {
        let new_primary = self.record.new_primary.clone();
        let Some(member) = self.members.get_mut(server) else {
            return;
        };
        match &result {
            Ok(probe) => {
                let before = member.probe.as_ref().map_or(0, |probe| probe.executed.count());
                if probe.executed.count() != before {
                    self.clock.progress_at = gate.now;
                }
                let outage = match &member.error {
                    None => Outage::None,
                    Some(error) if error.server_down && !member.was_silent => Outage::Process,
                    Some(_) => Outage::Host,
                };
                let displaced = displaced(member, probe, self.record.server_uuids.get(server));
                member.forgot =
                    LostTransactions::fold(member.forgot.take(), member.probe.as_ref(), probe, outage).or(displaced);
                let apply_rate = ApplyRate::after(member.probe.as_ref(), probe);
                member.probe = Some(Observation { apply_rate, ..(**probe).clone() });
                (member.error, member.failures, member.was_silent) = (None, 0, false);

                member.on_action_succeeded(action, probe, new_primary.as_ref());
            }
            Err(error) => {
                let (server_down, server_full) =
                    (error.found_no_process(), error.contact() == Some(FailureKind::Saturated));
                let transient = error.is_transient(action);
                member.error = Some(LastError { message: error.to_string(), server_down, server_full, transient });
                member.was_silent |= error.contact() == Some(FailureKind::Silent) && member.failures > 0;
                member.responded |= error.contact().is_none_or(FailureKind::alive);
                member.link.exemption.abandon_check();
                member.failures = member.failures.saturating_add(1);
            }
        }
        if let Some(reopen) = self.reopen.attempt.as_mut().filter(|_| result.is_ok()) {
            reopen.done.insert((server.clone(), action.name()));
        }
        self.track_early_lock(gate, server, (action, began), result.as_ref().err());
        if result.is_ok() {
            self.note_early_repoint(server, action);
        }
        self.note_late_repoint(server, action, result.is_ok());
        if self.stage == Stage::Promote && new_primary.as_ref() == Some(server) {
            self.on_promotion_result(gate, action, result.err().as_ref());
        }
    }
}

/// Returns a data loss marker if a replica's UUID differs from the recorded one and this process never probed the
/// recorded server. The replica was replaced or lost its data, so it may lack commits that were acknowledged from that
/// address.
fn displaced(member: &Member, probe: &Observation, known: Option<&String>) -> Option<LostTransactions> {
    let other = |probe: &Observation| known.is_some_and(|uuid| *uuid != probe.identity.uuid);
    let displaced = !member.link.stopped && other(probe) && member.probe.as_ref().is_none_or(other);
    displaced.then(|| LostTransactions { since: probe.at, acked: true, owed: None, was: known.cloned() })
}
