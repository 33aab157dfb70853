//! The precondition of a `MysqlFailover`, `MysqlSwitchover` or `MysqlOperation`.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::MysqlCluster;

/// State of the MysqlCluster that the author of a request saw.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.primary) || has(self.epoch)", "set primary or epoch, or omit expected"))]
pub struct Expected {
    /// Value of status.primary, as host:port. The request is refused if another server is the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 3, max = 262),
        regex(pattern = r"^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$")
    )]
    pub primary: Option<String>,

    /// Value of status.epoch. The request is refused if a server was promoted in a later epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub epoch: Option<i64>,
}

impl Expected {
    /// Returns the state in a cluster's status, or `None` if the status has neither a primary nor an epoch.
    pub fn of(cluster: &MysqlCluster) -> Option<Self> {
        let status = cluster.status.as_ref().filter(|status| status.primary.is_some() || status.epoch.is_some())?;
        Some(Self { primary: status.primary.clone(), epoch: Some(status.epoch.unwrap_or_default()) })
    }

    /// Expects this primary, in any epoch.
    pub fn with_primary(primary: String) -> Self {
        Self { primary: Some(primary), epoch: None }
    }
}
