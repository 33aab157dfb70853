//! The table of operations on a single server, from which the server's menu and the dialogs are built.

use serde::{Deserialize, Deserializer, de::Error};

use crate::{
    api::mysql_operation::OperationAction as Action,
    core::{
        observation::{Channel, Receiver},
        snapshot::ServerState,
        status::Role,
    },
};

/// An operation as the page presents it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Offer {
    pub(super) action: Action,
    /// Button label.
    pub(super) button: &'static str,
    /// Description of the effect on the server.
    pub(super) description: &'static str,
    /// Whether the operation is irreversible.
    pub(super) dangerous: bool,
}

const fn offer(action: Action, button: &'static str, description: &'static str) -> Offer {
    Offer { action, button, description, dangerous: false }
}

const fn dangerous(action: Action, button: &'static str, description: &'static str) -> Offer {
    Offer { action, button, description, dangerous: true }
}

/// All offered operations, in menu order.
static OFFERS: [Offer; 9] = [
    offer(Action::StartReplica, "Start replication", "Its replication threads run again."),
    offer(Action::StopReplica, "Stop replication", "Its threads stop, and it keeps its source."),
    offer(Action::Relocate, "Reattach to the primary", "It replicates from the primary again, by GTID."),
    offer(Action::Detach, "Detach", "It replicates from nobody, once all that it received is applied."),
    offer(Action::Regroup, "Regroup replicas", "The most advanced of its replicas becomes the source of the others."),
    offer(
        Action::SetReadOnly,
        "Set read-only",
        "It refuses writes. While the primary does, no client of the cluster can write.",
    ),
    offer(
        Action::SetWritable,
        "Set writable",
        "The primary accepts writes again, once no other server can have more than it.",
    ),
    dangerous(
        Action::SkipTransaction,
        "Skip a transaction",
        "It goes on without the transaction at which its applier stopped. Its rows differ from the primary's then, and \
         nothing says so later.",
    ),
    dangerous(
        Action::InjectEmpty,
        "Repair errant transactions",
        "The primary gets empty transactions in place of those that only this server has. The rows of this server differ \
         from the primary's then, and nothing says so later.",
    ),
];

impl Offer {
    /// Returns the name by which the page's script identifies the operation.
    pub(super) fn name(&self) -> String {
        format!("{:?}", self.action)
    }

    /// Checks whether the operation applies to a server, according to the last probe.
    fn fits(&self, role: Role, state: &ServerState) -> bool {
        let Some(observation) = state.answering() else { return false };
        let (channels, writable, primary) =
            (&observation.channels, observation.settings.writable(), role == Role::Primary);
        let stopped = |channel: &Channel| channel.receiver == Receiver::Stopped || !channel.applier_running;
        match self.action {
            Action::StartReplica => channels.iter().any(stopped),
            Action::StopReplica => channels.iter().any(|channel| !stopped(channel)),
            Action::Relocate => channels.is_empty() && !primary,
            Action::Detach => !channels.is_empty(),
            Action::Regroup => primary || role == Role::IntermediatePrimary,
            Action::SetReadOnly => writable,
            Action::SetWritable => primary && !writable,
            Action::SkipTransaction => {
                channels.iter().any(|channel| !channel.applier_running && channel.applier_error.is_some())
            }
            Action::InjectEmpty => !primary && !state.errant.is_empty(),
            _ => false,
        }
    }
}

/// Returns the operations for a server's menu.
pub(super) fn offers(role: Role, state: &ServerState) -> Vec<&'static Offer> {
    OFFERS.iter().filter(|offer| offer.fits(role, state)).collect()
}

/// Deserializes an action name. Fails if the page does not offer that operation.
pub(super) fn named<'de, D: Deserializer<'de>>(name: D) -> Result<&'static Offer, D::Error> {
    let action = Action::deserialize(name)?;
    OFFERS.iter().find(|offer| offer.action == action).ok_or_else(|| D::Error::custom("it is not offered here"))
}
