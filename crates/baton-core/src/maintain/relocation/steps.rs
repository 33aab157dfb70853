//! Plans the next action for a replica that moves to another source. If changing the source would discard the relay
//! log, the relay log is applied first (design.md, "Failing over", 4).

use crate::model::{
    action::Action,
    id::ServerAddr,
    observation::{Channel, Observation},
    policy::Policy,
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
        return Ok((action, "the replica is being moved to a new source"));
    }
    if channel.applier_running {
        let action = Action::WaitApplied { set: channel.received.clone(), wait_ms: DRAIN_MS };
        return Ok((action, "the replica must finish applying its relay log before it is repointed"));
    }
    match &channel.applier_error {
        Some(error) => Err(format!("the applier thread stopped with error {}", error.code)),
        None => Ok((
            Action::StartApplier,
            "the applier thread is stopped, and the relay log must be applied before the replica is repointed",
        )),
    }
}

/// Makes a repoint disable replica-side semi-sync if Baton manages semi-sync. A moved replica must not send ACKs before
/// it is in the persisted membership.
pub fn without_acks(action: Action, policy: &Policy) -> Action {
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
        [] => Err("the server has no replication source".to_owned()),
        _ => Err("the server has more than one replication channel".to_owned()),
    }
}
