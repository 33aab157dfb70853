//! What the status of a `MysqlCluster` says about its ownership.

use std::collections::BTreeSet;

use crate::{
    controllers::{model::probed_servers, shared::ownership::DUPLICATE_SERVER},
    core::model::id::ServerAddr,
    v1alpha1::mysql_cluster::MysqlClusterStatus,
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Stated {
    /// The status reports an ownership conflict.
    pub(super) conflict: bool,
    /// The primary, unless there is a conflict.
    pub(super) primary: Option<ServerAddr>,
    /// The primary responds to the object's probes.
    pub(super) primary_responds: bool,
    /// The probed servers, if the object is their owner.
    pub(super) servers: BTreeSet<ServerAddr>,
}

impl Stated {
    pub(super) fn of(status: &MysqlClusterStatus) -> Self {
        let conflict = status.conditions.iter().any(|it| it.reason == DUPLICATE_SERVER);
        let Some(primary) = status.primary.as_ref().filter(|_| !conflict) else {
            return Self { conflict, ..Self::default() };
        };
        let primary_responds = status.servers.iter().any(|it| it.address == *primary && it.state == "Answering");
        Self { conflict, primary: primary.parse().ok(), primary_responds, servers: probed_servers(status) }
    }
}
