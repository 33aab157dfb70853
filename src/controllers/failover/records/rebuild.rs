//! Persists `status.quarantined[].rebuild` of a cluster: the state of overwriting a quarantined server with a clone.
//! The intent is persisted before the server is touched.
//!
//! Each write is a compare-and-swap on the latest version of the object. A rebuild starts only if that version still
//! shows everything on which the decision was based, so a stale leader cannot start one.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::Records;
use crate::{
    core::{
        maintain::rebuild::{Rebuild, State},
        model::{
            gtid::GtidSet,
            id::{Epoch, ServerAddr},
        },
    },
    engine::ports::JournalError,
    k8s::stored_cluster::{StoredCluster, parse_spec},
    v1alpha1::{
        MysqlClusterStatus, mysql_cluster as wire,
        mysql_cluster::{AcknowledgedStatus, ExportState, QuarantineStatus, RebuildState, RebuildStatus},
    },
};

/// Description of the status write, for error messages.
const WRITE: &str = "persist the rebuild state in the MysqlCluster status";

/// Preconditions that the stored `MysqlCluster` must still meet when a rebuild starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebuildPreconditions {
    /// The `metadata.generation` of the spec on which the decision was based.
    pub generation: Option<i64>,
    /// Expected `status.epoch`.
    pub epoch: Epoch,
    /// Expected `status.primary`.
    pub primary: ServerAddr,
    /// Name of the failover that replaced the server.
    pub record: String,
    /// Name of the Job that exported exactly the transactions in `extra`.
    pub job: String,
    /// The server's errant transactions.
    pub extra: GtidSet,
}

impl Records {
    /// Updates the rebuild state of `addr` from `from` to `to` by compare-and-swap. `basis` holds additional
    /// preconditions.
    ///
    /// Succeeds without a write if `to` is already stored, or if `to` is `None` and the server is not quarantined.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if another state is stored or a precondition fails. [`JournalError::Unavailable`] if it
    /// is unknown whether the write took effect.
    pub async fn rebuild(
        &self,
        addr: &ServerAddr,
        from: Option<&Rebuild>,
        to: Option<&Rebuild>,
        basis: Option<&RebuildPreconditions>,
    ) -> Result<(), JournalError> {
        self.update_status(WRITE, |cluster, status| {
            if let Some(problem) = basis.and_then(|basis| unmet_precondition(cluster, status, addr, basis)) {
                return Err(JournalError::Lost(problem));
            }
            let Some(entry) = status.quarantined.iter_mut().find(|entry| entry.address == addr.to_string()) else {
                let gone = || JournalError::Lost(format!("{addr} is no longer quarantined"));
                return if to.is_none() { Ok(false) } else { Err(gone()) };
            };
            let found = entry.rebuild.as_ref().map(rebuild);
            if found.as_ref() == to {
                return Ok(false);
            }
            if found.as_ref() != from {
                return Err(JournalError::Lost(format!("the rebuild state of {addr} was changed by another writer")));
            }
            entry.rebuild = to.map(to_status);
            Ok(true)
        })
        .await
    }

    /// Sets `status.rebuilt` to `record` just before that failover's old primary is overwritten. The server's stored
    /// rebuild state must equal `running`. This allows at most one rebuild per failover, whatever its result.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if `status.rebuilt` already names the record, or if another rebuild state is stored.
    /// [`JournalError::Unavailable`] if it is unknown whether the write took effect.
    pub async fn rebuilt(&self, addr: &ServerAddr, record: &str, running: &Rebuild) -> Result<(), JournalError> {
        self.update_status(WRITE, |_, status| {
            let mut entries = status.quarantined.iter();
            let entry = entries.find(|entry| entry.address == addr.to_string());
            let found = entry.and_then(|entry| entry.rebuild.as_ref()).map(rebuild);
            match () {
                () if status.rebuilt.as_deref() == Some(record) => {
                    Err(JournalError::Lost(format!("{addr}: {ALREADY_REBUILT}")))
                }
                () if found.as_ref() != Some(running) => {
                    Err(JournalError::Lost(format!("the rebuild state of {addr} was changed by another writer")))
                }
                () => {
                    status.rebuilt = Some(record.to_owned());
                    Ok(true)
                }
            }
        })
        .await
    }

    /// Sets `acknowledged: Possible` for a quarantined server, meaning that clients may have seen its errant
    /// transactions commit. Later leaders keep that value. Does nothing if the server has no entry for the failover
    /// `record`.
    pub(crate) async fn mark_possibly_confirmed(
        &self,
        addr: &ServerAddr,
        record: &str,
        reason: &str,
    ) -> Result<(), JournalError> {
        self.update_status(WRITE, |_, status| {
            let same = |entry: &&mut QuarantineStatus| {
                entry.address == addr.to_string() && entry.record.as_deref() == Some(record)
            };
            let Some(entry) = status.quarantined.iter_mut().find(same) else { return Ok(false) };
            if entry.acknowledged == AcknowledgedStatus::Possible {
                return Ok(false);
            }
            (entry.acknowledged, entry.reason) = (AcknowledgedStatus::Possible, reason.to_owned());
            Ok(true)
        })
        .await
    }
}

/// Error message for a second rebuild after the same failover.
const ALREADY_REBUILT: &str = "a rebuild was already started after this failover, and only one is allowed";

/// Returns the first precondition for rebuilding `addr` that the stored cluster does not meet.
fn unmet_precondition(
    cluster: &StoredCluster,
    status: &MysqlClusterStatus,
    addr: &ServerAddr,
    basis: &RebuildPreconditions,
) -> Option<String> {
    let epoch = status.epoch.and_then(|epoch| u64::try_from(epoch).ok()).unwrap_or_default();
    let running = |entry: &&QuarantineStatus| {
        let runs = entry.rebuild.as_ref().is_some_and(|rebuild| rebuild.state == RebuildState::Running);
        runs && entry.address != addr.to_string()
    };
    let entry = status.quarantined.iter().find(|entry| entry.address == addr.to_string());
    let exported = |entry: &QuarantineStatus| {
        let export = entry.export.as_ref();
        export.is_some_and(|export| export.state == ExportState::Succeeded && export.job == basis.job)
    };
    let enabled = parse_spec(cluster).is_some_and(|spec| spec.failover.rebuild == wire::Rebuild::Clone && !spec.paused);
    let problem = match entry {
        _ if cluster.metadata.generation != basis.generation => "the MysqlCluster spec has changed",
        _ if !enabled => "spec.failover.rebuild is not Clone, or the cluster is paused or its spec is unreadable",
        _ if epoch != basis.epoch.0 => "status.epoch has changed",
        _ if status.primary.as_ref() != Some(&basis.primary.to_string()) => "status.primary has changed",
        _ if status.rebuilt.as_ref() == Some(&basis.record) => ALREADY_REBUILT,
        _ if status.quarantined.iter().any(|entry| running(&entry)) => "another server is being rebuilt",
        _ if status.semi_sync.iter().any(|known| known.ackers.contains(&addr.to_string())) => {
            "still listed as a semi-sync replica in status.semiSync"
        }
        None => "not listed in status.quarantined",
        Some(entry) if entry.record.as_ref() != Some(&basis.record) => "quarantined after a different failover",
        Some(entry) if entry.acknowledged != AcknowledgedStatus::Impossible => {
            "clients may have seen the errant transactions commit (acknowledged: Possible)"
        }
        Some(entry) if entry.extra.as_ref().and_then(|extra| extra.set.clone()) != Some(basis.extra.to_string()) => {
            "the errant GTID set in status.quarantined differs, or is too long to be stored"
        }
        Some(entry) if !exported(entry) => "status.quarantined shows no successful export of these errant transactions",
        Some(_) => return None,
    };
    Some(format!("{addr}: {problem}"))
}

/// Returns the rebuild state of each quarantined server that has one.
pub(crate) fn rebuilds(status: &MysqlClusterStatus) -> BTreeMap<ServerAddr, Rebuild> {
    let all = status.quarantined.iter();
    all.filter_map(|entry| Some((entry.address.parse().ok()?, rebuild(entry.rebuild.as_ref()?)))).collect()
}

/// Returns the servers that are being overwritten, or that may have lost their data in a failed rebuild. The primary is
/// never included.
pub(crate) fn unusable(status: &MysqlClusterStatus) -> BTreeSet<ServerAddr> {
    let primary = status.primary.as_ref().and_then(|text| text.parse().ok());
    let all =
        rebuilds(status).into_iter().filter(|(addr, rebuild)| rebuild.unusable() && primary.as_ref() != Some(addr));
    all.map(|(addr, _)| addr).collect()
}

/// Checks whether a quarantine entry must be kept because its rebuild is running, or failed after it had started.
pub(crate) fn must_keep_entry(entry: &QuarantineStatus) -> bool {
    entry.rebuild.as_ref().is_some_and(|rebuild| self::rebuild(rebuild).unusable())
}

fn rebuild(status: &RebuildStatus) -> Rebuild {
    Rebuild {
        state: match status.state {
            RebuildState::Waiting => State::Waiting,
            RebuildState::Running => State::Running,
            RebuildState::Failed => State::Failed,
        },
        donor: status.donor.as_ref().and_then(|text| text.parse().ok()),
        uuid: status.server_uuid.clone(),
        extra: status.extra.as_ref().and_then(|text| text.parse().ok()),
        began: status.began.as_ref().map(|time| time.0),
        message: status.message.clone().unwrap_or_default(),
    }
}

fn to_status(rebuild: &Rebuild) -> RebuildStatus {
    RebuildStatus {
        state: match rebuild.state {
            State::Waiting => RebuildState::Waiting,
            State::Running => RebuildState::Running,
            State::Failed => RebuildState::Failed,
        },
        donor: rebuild.donor.as_ref().map(ToString::to_string),
        server_uuid: rebuild.uuid.clone(),
        extra: rebuild.extra.as_ref().map(ToString::to_string),
        began: rebuild.began.map(Time),
        message: Some(rebuild.message.clone()).filter(|message| !message.is_empty()),
    }
}
