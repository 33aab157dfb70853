//! Action requests, in the format that the page's script sends.

use baton_api::v1alpha1::Expected;
use serde::Deserialize;

use super::operations::{self, Offer};

/// An action that the page offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum PageAction {
    Switchover,
    Failover,
    Move,
    Maintain,
    /// Ends maintenance.
    Serve,
    Pause,
    Resume,
    Acknowledge,
    /// Another operation on a server, identified by its `MysqlOperation` action name.
    #[serde(untagged, deserialize_with = "operations::named")]
    Operate(&'static Offer),
}

impl PageAction {
    pub(super) fn name(self) -> String {
        match self {
            Self::Operate(offer) => offer.name(),
            act => format!("{act:?}").to_lowercase(),
        }
    }

    /// Returns the field of the `MysqlCluster` spec that the action changes, if any.
    pub(super) fn field(self) -> Option<&'static str> {
        match self {
            Self::Maintain | Self::Serve => Some("maintenance"),
            Self::Pause | Self::Resume => Some("paused"),
            Self::Switchover | Self::Failover | Self::Move | Self::Acknowledge | Self::Operate(_) => None,
        }
    }
}

/// Form values of an action's dialog. Fields that the dialog does not have are empty.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct ActionForm {
    pub(super) act: PageAction,
    /// Server to act on, or the new primary for a switchover or failover.
    #[serde(default)]
    pub(super) server: String,
    /// New replication source.
    #[serde(default)]
    pub(super) source: String,
    #[serde(default)]
    pub(super) record: String,
    #[serde(default)]
    pub(super) reason: String,
    #[serde(default)]
    pub(super) minutes: String,
    /// Primary that the plan showed.
    #[serde(default)]
    pub(super) primary: String,
    /// Epoch at the time of the plan.
    #[serde(default)]
    pub(super) epoch: String,
}

impl ActionForm {
    /// Returns the state of the cluster that the user has confirmed the action for.
    pub(super) fn expected(&self) -> Option<Expected> {
        let primary = Some(self.primary.clone()).filter(|primary| !primary.is_empty());
        Some(Expected { primary, epoch: Some(self.epoch.parse().ok()?) })
    }

    /// Returns the form with another state of the cluster.
    pub(super) fn expecting(self, expected: Option<Expected>) -> Self {
        let (primary, epoch) = expected.map(|expected| (expected.primary, expected.epoch)).unwrap_or_default();
        Self {
            primary: primary.unwrap_or_default(),
            epoch: epoch.map(|epoch| epoch.to_string()).unwrap_or_default(),
            ..self
        }
    }
}
