//! Plans the next action for a replica that moves to another source. If changing the source would discard the relay
//! log, the relay log is applied first (safety.md, "Failing over", 4).

use crate::{
    id::ServerAddr,
    observation::{Channel, Observation},
    policy::Policy,
    step::Action,
};

/// Maximum time that one action waits for an applier, in milliseconds.
const DRAIN_MS: u64 = 500;

/// Returns the next action that moves the replica `seen` to `source`, with its reason.
///
/// # Errors
/// A sentence about the replica that explains why it cannot be moved.
pub fn toward(seen: &Observation, source: &ServerAddr) -> Result<(Action, &'static str), String> {
    let channel = only_channel(seen)?;
    let keeps = seen.identity.version.can_repoint_receiver_alone() && channel.applier_running && channel.auto_position;
    if keeps || channel.drained(&seen.executed) {
        let action = Action::Repoint { source: source.clone(), semi_sync: None };
        return Ok((action, "it is to follow another source"));
    }
    if channel.applier_running {
        let action = Action::WaitApplied { set: channel.received.clone(), wait_ms: DRAIN_MS };
        return Ok((action, "it applies what it received"));
    }
    match &channel.applier_error {
        Some(error) => Err(format!("its applier stopped with error {}", error.code)),
        None => Ok((Action::StartApplier, "it has to apply what it received")),
    }
}

/// Makes a repoint disable replica-side semi-sync if Baton manages semi-sync. A moved replica must not send ACKs before
/// it is in the persisted membership.
#[must_use]
pub fn silenced(action: Action, policy: &Policy) -> Action {
    match action {
        Action::Repoint { source, .. } if policy.semi_sync.is_some() => {
            Action::Repoint { source, semi_sync: Some(false) }
        }
        other => other,
    }
}

/// Returns the server's only channel. With several channels it would be unclear which one to move.
///
/// # Errors
/// A sentence about the server if it has no channel or more than one.
pub fn only_channel(seen: &Observation) -> Result<&Channel, String> {
    match seen.channels.as_slice() {
        [channel] => Ok(channel),
        [] => Err("it replicates from nobody".to_owned()),
        _ => Err("it has several channels".to_owned()),
    }
}
