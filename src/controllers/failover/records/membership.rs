//! Persists `status.semiSync` of a cluster: the replicas that may send semi-sync ACKs. A replica is persisted there
//! before semi-sync is enabled on it.
//!
//! Each write is a compare-and-swap against the value that the writer last saw, so a stale leader changes nothing.

use super::Records;
use crate::{
    core::model::membership::Membership, engine::ports::JournalError, v1alpha1::mysql_cluster::SemiSyncStatus,
};

impl Records {
    /// Updates the persisted set of semi-sync replicas from `from` to `to` by compare-and-swap. Succeeds without a
    /// write if `to` is already stored.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the stored value is neither `from` nor `to`. [`JournalError::Unavailable`] if it is
    /// unknown whether the write took effect.
    pub async fn members(&self, from: Option<&Membership>, to: &Membership) -> Result<(), JournalError> {
        self.update_status("persist the semi-sync replicas in status.semiSync", |_, status| {
            let found = status.semi_sync.as_ref().and_then(membership);
            if found.as_ref() == Some(to) {
                return Ok(false);
            }
            if found.as_ref() != from {
                return Err(JournalError::Lost("status.semiSync was changed by another writer".to_owned()));
            }
            status.semi_sync = Some(to_status(to));
            Ok(true)
        })
        .await
    }
}

/// Parses `status.semiSync`. Returns `None` if it contains an invalid address.
#[must_use]
pub fn membership(status: &SemiSyncStatus) -> Option<Membership> {
    let ackers = status.ackers.iter().map(|text| text.parse());
    let uuids = status.uuids.iter().map(|(text, uuid)| Some((text.parse().ok()?, uuid.clone())));
    Some(Membership {
        source: status.source.parse().ok()?,
        acks: status.acks,
        ackers: ackers.collect::<Result<_, _>>().ok()?,
        uuids: uuids.collect::<Option<_>>()?,
    })
}

fn to_status(membership: &Membership) -> SemiSyncStatus {
    SemiSyncStatus {
        source: membership.source.to_string(),
        acks: membership.acks,
        ackers: membership.ackers.iter().map(ToString::to_string).collect(),
        uuids: membership.uuids.iter().map(|(addr, uuid)| (addr.to_string(), uuid.clone())).collect(),
    }
}
