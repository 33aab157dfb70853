//! Persists `status.semiSync` of a cluster: the replicas that may send semi-sync ACKs. A replica is persisted there
//! before semi-sync is enabled on it.
//!
//! Each write is a compare-and-swap against the value that the writer last saw, so a stale leader changes nothing.

use super::Records;
use crate::{
    core::{
        failover::recovery::Recovery,
        model::{
            id::Epoch,
            membership::Membership,
            protection::{Found, Protection, SourceSettings},
        },
    },
    engine::ports::JournalError,
    k8s::stored_cluster::StoredCluster,
    v1alpha1::{
        MysqlClusterStatus,
        mysql_cluster::{
            SemiSyncStatus,
            status::{AutoStatus, FoundSettings},
        },
    },
};

impl Records {
    /// Updates the persisted set of semi-sync replicas from `from` to `to` by compare-and-swap. Succeeds without a
    /// write if `to` is already stored.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the stored value is neither `from` nor `to`, or if a recovery has begun since.
    /// [`JournalError::Unavailable`] if it is unknown whether the write took effect.
    pub async fn members(&self, from: Option<&Membership>, to: Option<&Membership>) -> Result<(), JournalError> {
        let change = |_: &StoredCluster, status: &mut MysqlClusterStatus| {
            let found = status.semi_sync.as_ref().and_then(membership);
            if found.as_ref() == to {
                return Ok(false);
            }
            if found.as_ref() != from {
                return Err(JournalError::Lost("status.semiSync was changed by another writer".to_owned()));
            }
            if to.is_some_and(|to| !to.may_be_stored_in(epoch(status))) {
                return Err(JournalError::Lost("a recovery has raised status.epoch".to_owned()));
            }
            // The engine may know a higher epoch from the primary's table.
            let wanted = to.and_then(|to| to.protection.as_ref()).map(|it| it.epoch).filter(|it| *it > epoch(status));
            status.epoch = wanted.and_then(|wanted| i64::try_from(wanted.0).ok()).or(status.epoch);
            status.semi_sync = to.map(to_status);
            Ok(true)
        };
        let is_due =
            |cluster: &StoredCluster| change(cluster, &mut cluster.status.clone().unwrap_or_default()) == Ok(true);
        let cluster = self.watched_or_read(is_due).await?;
        self.update_status_of(&cluster, "persist the semi-sync replicas in status.semiSync", change).await
    }
}

fn epoch(status: &MysqlClusterStatus) -> Epoch {
    Epoch(status.epoch.and_then(|epoch| u64::try_from(epoch).ok()).unwrap_or_default())
}

/// Updates `status.semiSync` for the write with which `recovery` raises the epoch. See [`Recovery::carry_protection`].
pub(super) fn carry_protection(status: &mut MysqlClusterStatus, recovery: &Recovery) -> Result<(), JournalError> {
    let mut stored = status.semi_sync.as_ref().and_then(membership);
    recovery.carry_protection(stored.as_mut(), epoch(status)).map_err(|error| JournalError::Lost(error.to_string()))?;
    status.semi_sync = stored.as_ref().map(to_status).or(status.semi_sync.take());
    Ok(())
}

fn protection(auto: &AutoStatus) -> Protection {
    let FoundSettings { enabled, after_sync, timeout_ms, wait_count, wait_no_replica, ref ackers } = auto.found;
    let source = SourceSettings { enabled, after_sync, timeout_ms, wait_count, wait_no_replica };
    let found = Found { source, ackers: ackers.iter().filter_map(|text| text.parse().ok()).collect() };
    Protection { epoch: Epoch(auto.epoch), revision: auto.revision, protected: auto.protected, found }
}

fn auto_status(protection: &Protection) -> AutoStatus {
    let SourceSettings { enabled, after_sync, timeout_ms, wait_count, wait_no_replica } = protection.found.source;
    let ackers = protection.found.ackers.iter().map(ToString::to_string).collect();
    let found = FoundSettings { enabled, after_sync, timeout_ms, wait_count, wait_no_replica, ackers };
    AutoStatus { epoch: protection.epoch.0, revision: protection.revision, protected: protection.protected, found }
}

/// Parses `status.semiSync`. Returns `None` if it contains an invalid address.
pub(crate) fn membership(status: &SemiSyncStatus) -> Option<Membership> {
    let ackers = status.ackers.iter().map(|text| text.parse());
    let uuids = status.uuids.iter().map(|(text, uuid)| Some((text.parse().ok()?, uuid.clone())));
    Some(Membership {
        source: status.source.parse().ok()?,
        acks: status.acks,
        ackers: ackers.collect::<Result<_, _>>().ok()?,
        uuids: uuids.collect::<Option<_>>()?,
        protection: status.auto.as_deref().map(protection),
        persisted_read_only: status.persisted_read_only.iter().cloned().collect(),
    })
}

fn to_status(membership: &Membership) -> SemiSyncStatus {
    SemiSyncStatus {
        source: membership.source.to_string(),
        acks: membership.acks,
        ackers: membership.ackers.iter().map(ToString::to_string).collect(),
        uuids: membership.uuids.iter().map(|(addr, uuid)| (addr.to_string(), uuid.clone())).collect(),
        auto: membership.protection.as_ref().map(auto_status).map(Box::new),
        persisted_read_only: membership.persisted_read_only.iter().cloned().collect(),
    }
}
