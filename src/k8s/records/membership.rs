//! Persists `status.semiSync` of a cluster: the replicas that may send semi-sync ACKs. A replica is persisted there
//! before semi-sync is enabled on it.
//!
//! Each write is a compare-and-swap against the value that the writer last saw, so a stale leader changes nothing.

use super::{Records, SWAPS_MAX, params, unavailable};
use crate::{
    api::mysql_cluster::SemiSyncStatus, core::membership::Membership, engine::ports::JournalError,
    k8s::deadline::within,
};

impl Records {
    /// Updates the persisted set of semi-sync replicas from `from` to `to` by compare-and-swap. Succeeds without a
    /// write if `to` is already stored.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the stored value is neither `from` nor `to`. [`JournalError::Unavailable`] if it is
    /// unknown whether the write took effect.
    pub async fn members(&self, from: Option<&Membership>, to: &Membership) -> Result<(), JournalError> {
        let mut cluster = self.cluster().await?;
        for _ in 0..SWAPS_MAX {
            let mut status = cluster.status.clone().unwrap_or_default();
            let found = status.semi_sync.as_ref().and_then(membership);
            if found.as_ref() == Some(to) {
                return Ok(());
            }
            if found.as_ref() != from {
                return Err(JournalError::Lost("other ackers are written down by now".to_owned()));
            }
            status.semi_sync = Some(written(to));
            cluster.status = Some(status);
            let params = params();
            let put = self.clusters.replace_status(&self.key.name, &params, &cluster);
            match within(self.budget, "write the ackers", put).await {
                Ok(_) => return Ok(()),
                Err(error) if error.is_refusal() && !error.is_conflict() => return Err(unavailable(&error)),
                // The write may have taken effect despite the error, so read the status again.
                Err(error) => cluster = self.cluster().await.map_err(|_| unavailable(&error))?,
            }
        }
        Err(JournalError::Unavailable(format!("the status of {} changes all the time", self.key)))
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

fn written(membership: &Membership) -> SemiSyncStatus {
    SemiSyncStatus {
        source: membership.source.to_string(),
        acks: membership.acks,
        ackers: membership.ackers.iter().map(ToString::to_string).collect(),
        uuids: membership.uuids.iter().map(|(addr, uuid)| (addr.to_string(), uuid.clone())).collect(),
    }
}
