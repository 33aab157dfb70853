//! The table of operations on a single server, from which the server's menu and the dialogs are built.

use baton_api::v1alpha1::mysql_operation::OperationAction as Action;
use baton_core::model::{
    observation::{Channel, Receiver},
    snapshot::ServerState,
    topology::Role,
};
use serde::{Deserialize, Deserializer, de::Error};

/// A `MysqlOperation` action as the web page offers it in a server's menu.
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
    offer(Action::StartReplica, "Start replication", "Starts the receiver and applier threads (`START REPLICA`)."),
    offer(
        Action::StopReplica,
        "Stop replication",
        "Stops the receiver and applier threads (`STOP REPLICA`). The source stays configured.",
    ),
    offer(
        Action::Relocate,
        "Reattach to the primary",
        "Makes this server a replica of the primary again, using GTIDs.",
    ),
    offer(Action::Detach, "Detach", "Applies the relay log, then removes this server's replication source."),
    offer(
        Action::Regroup,
        "Regroup replicas",
        "Makes the most advanced replica of this server the source of its other replicas.",
    ),
    offer(
        Action::SetReadOnly,
        "Set read-only",
        "Makes this server read-only. If it is the primary, no client can write to the cluster.",
    ),
    offer(
        Action::SetWritable,
        "Set writable",
        "Makes the primary writable, after checking that no other server can have transactions that it lacks.",
    ),
    dangerous(
        Action::SkipTransaction,
        "Skip a transaction",
        "Skips the transaction at which the applier thread stopped. This server's data will differ from the primary's, \
         and the GTID sets will not show that.",
    ),
    dangerous(
        Action::InjectEmpty,
        "Inject empty transactions",
        "Commits an empty transaction on the primary for each errant GTID of this server. This server's data will differ \
         from the primary's, and the GTID sets will no longer show that.",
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
    OFFERS
        .iter()
        .find(|offer| offer.action == action)
        .ok_or_else(|| D::Error::custom("the web page does not offer this operation"))
}
