//! Derives a cluster's recovery history from its `MysqlFailover` records: unfinished recoveries, the inputs of the
//! failover cooldown, users' pending requests, and the records that can be deleted.

use std::collections::{BTreeMap, BTreeSet};

use baton_api::v1alpha1::{
    ANNOTATION_ACCEPT_LOSS, LABEL_CLUSTER, MysqlFailover,
    mysql_cluster::{FailoverSummary, instances::names::ANNOTATION_HEALED_AT},
    mysql_failover::{FORCED, LostRole},
};
use baton_core::{
    election::LEASE_MS_MAX,
    failover::{
        cooldown::Past,
        recovery::{JobReservation, Phase, Recovery, RecoveryKind},
        request::Request,
    },
    maintain::relocation::cooldown::Earlier,
    model::{
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
    },
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::{
    seen::seen,
    translate::{phase_name, read_phase, recovery_of},
};
use crate::restored;

/// Maximum length of an accepted loss, in bytes. The cache cuts longer annotations, which could change their meaning.
const ACCEPTED_LOSS_LEN_MAX: usize = 2000;

/// Time that the leader waits for a Job to pick up a whole failover, in milliseconds. A pod takes a second or two to
/// start.
const START_MS: u64 = 10_000;
/// Time that the leader waits for a Job to pick up a failover whose new primary is already writable, in milliseconds.
/// It is shorter, because the Job has had time to start.
const COMPLETE_MS: u64 = 5_000;

/// Recovery history of one cluster, derived from its records.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct History {
    /// All started recoveries of the primary, newest first.
    pub past: Vec<Past>,
    /// Name of the newest recovery of the primary that has started and not finished.
    pub unfinished: Option<String>,
    /// The `unfinished` recovery is a switchover.
    pub switching: bool,
    /// Set if the `unfinished` recovery is handed to a Job or leased by one, so that the leader must wait before it
    /// takes over.
    pub hold: Option<JobReservation>,
    /// The newest recovery that promoted another server to primary.
    pub last: Option<Recovery>,
    /// Forced failovers that users have requested and that have not started, oldest first.
    pub requests: Vec<Request>,
    /// The loss that each request for a guided recovery accepts, by the UID of the request.
    pub accepted_losses: BTreeMap<String, GtidSet>,
    /// The newest recovery of the primary, if it has promoted no server.
    pub unresolved: Option<Box<Recovery>>,
    /// All started recoveries of intermediate primaries.
    pub relocations: Vec<Earlier>,
    /// Name of a recovery of an intermediate primary that has started and not finished.
    pub relocating: Option<String>,
    /// Name and parse error of each `MysqlFailover` that cannot be read.
    pub unreadable: Vec<(String, String)>,
}

/// Checks whether Baton created the `MysqlFailover`, rather than a user.
pub(super) fn made_by_baton(record: &MysqlFailover) -> bool {
    record.labels().contains_key(LABEL_CLUSTER)
}

fn phase(record: &MysqlFailover) -> Option<Phase> {
    record.status.as_ref()?.phase.map(read_phase)
}

pub(crate) fn kind(record: &MysqlFailover) -> RecoveryKind {
    RecoveryKind::of(&record.spec.cause.analysis)
}

pub(super) fn epoch(record: &MysqlFailover) -> Epoch {
    let epoch = record.status.as_ref().and_then(|status| status.epoch);
    Epoch(epoch.and_then(|epoch| u64::try_from(epoch).ok()).unwrap_or_default())
}

/// Builds the recovery history of `cluster` at `now`. The `MysqlFailover` records of other clusters are ignored.
pub fn history(records: &[MysqlFailover], cluster: &str, now: Timestamp) -> History {
    let mut own: Vec<_> = records.iter().filter(|record| record.spec.cluster_name == cluster).collect();
    own.sort_by_key(|record| std::cmp::Reverse((epoch(record), record.name_any())));
    let mut waiting: Vec<_> = own.iter().copied().filter(|record| phase(record).is_none()).collect();
    waiting.sort_by_key(|record| (record.creation_timestamp().map(|time| time.0), record.name_any()));
    // An invalid value makes the request invalid. It is still listed, so that it is refused as a guided recovery.
    let accepted = |record: &&MysqlFailover| Some((record.uid()?, accepted_loss(record)?.unwrap_or_default()));
    let accepted_losses = waiting.iter().filter_map(accepted).collect();
    let requests = waiting.into_iter().filter_map(|record| request(record, records)).collect();
    let mut history = History { requests, accepted_losses, ..History::default() };
    for record in own {
        let Some(phase) = phase(record) else { continue };
        if record.spec.role == LostRole::IntermediatePrimary {
            history.relocations.extend(earlier(record, phase, now));
            if !phase.finished() && history.relocating.is_none() {
                history.relocating = Some(record.name_any());
            }
            continue;
        }
        history.past.push(past(record, phase, now));
        if !phase.finished() && history.unfinished.is_none() {
            history.unfinished = Some(record.name_any());
            history.switching = kind(record) == RecoveryKind::Switchover;
            history.hold = hold(record);
        }
        match recovery_of(record) {
            Ok(recovery) if phase.promoted() && !recovery.cause.reopens() && history.last.is_none() => {
                history.last = Some(recovery);
            }
            Ok(recovery) if !phase.promoted() && history.past.len() == 1 => {
                history.unresolved = Some(Box::new(recovery));
            }
            Ok(_) => {}
            // A user's failover request that was refused immediately never had a complete status, so it does not count
            // as unreadable.
            Err(_) if phase == Phase::Refused => {}
            Err(error) => history.unreadable.push((record.name_any(), error.to_string())),
        }
    }
    history
}

/// Summarizes the newest recovery of the primary of `cluster`, for the cluster's status. With `switched`, only
/// switchovers are considered. The first start of a cluster never is.
pub fn summary(records: &[MysqlFailover], cluster: &str, switched: bool) -> Option<FailoverSummary> {
    let of_primary = |record: &&MysqlFailover| record.spec.role == LostRole::Primary && phase(record).is_some();
    let own = records.iter().filter(|record| record.spec.cluster_name == cluster).filter(of_primary);
    let own = own.filter(|record| !switched || kind(record) == RecoveryKind::Switchover);
    // Of two records for one epoch, the one that lost the epoch gets no further than `Pending` or `Refused`.
    let won = |record: &MysqlFailover| !matches!(phase(record), Some(Phase::Pending | Phase::Refused));
    let newest = own.filter(|record| !record.is_first_start()).max_by_key(|record| (epoch(record), won(record)))?;
    let status = newest.status.as_ref()?;
    Some(FailoverSummary {
        record: newest.name_any(),
        // Truncate to seconds, as the stored time is. Otherwise the summary would never equal the stored one, and the
        // status would be rewritten constantly.
        time: Time(Timestamp::from_second(newest.began()?.as_second()).ok()?),
        phase: phase_name(phase(newest)?).to_owned(),
        from: status.old_primary.clone(),
        to: status.new_primary.clone(),
    })
}

/// Returns the `MysqlFailover` records that are finished in `now` but were not in `before`, each with its final phase.
pub fn ended<'a>(before: &[MysqlFailover], now: &'a [MysqlFailover]) -> Vec<(Phase, &'a MysqlFailover)> {
    let final_phase = |record: &MysqlFailover| phase(record).filter(|phase| phase.finished());
    let already_finished: BTreeSet<_> =
        before.iter().filter(|old| final_phase(old).is_some()).map(|old| &old.metadata.uid).collect();
    let known = |record: &MysqlFailover| already_finished.contains(&record.metadata.uid);
    now.iter().filter(|record| !known(record)).filter_map(|record| Some((final_phase(record)?, record))).collect()
}

fn age_ms(record: &MysqlFailover, now: Timestamp) -> u64 {
    let age_ms = record.began().map_or(0, |began| now.as_millisecond().saturating_sub(began.as_millisecond()));
    u64::try_from(age_ms).unwrap_or_default()
}

/// Summarizes the `MysqlFailover` of an intermediate primary's recovery. Returns `None` if it names no valid server
/// address.
fn earlier(record: &MysqlFailover, phase: Phase, now: Timestamp) -> Option<Earlier> {
    let status = record.status.as_ref()?;
    let left = status.pending_replicas.iter().chain(&status.lost_replicas);
    Some(Earlier {
        record: record.name_any(),
        lost: record.spec.cause.server.as_deref()?.parse().ok()?,
        phase,
        age_ms: age_ms(record, now),
        acknowledged: record.acknowledged(),
        left: left.filter_map(|addr| addr.parse().ok()).collect(),
    })
}

fn past(record: &MysqlFailover, phase: Phase, now: Timestamp) -> Past {
    Past {
        name: record.name_any(),
        phase,
        age_ms: age_ms(record, now),
        acknowledged: record.acknowledged() || record.annotations().contains_key(ANNOTATION_HEALED_AT),
        made: record.status.as_ref().and_then(|status| status.new_primary.as_deref()?.parse().ok()),
        old: record.status.as_ref().and_then(|status| status.old_primary.as_deref()?.parse().ok()),
        reopened: made_by_baton(record) && phase != Phase::Refused && kind(record) == RecoveryKind::Reopen,
    }
}

/// Parses the loss that a request accepts. Returns `None` unless it asks for a guided recovery.
fn accepted_loss(record: &MysqlFailover) -> Option<Result<GtidSet, String>> {
    let text = record.annotations().get(ANNOTATION_ACCEPT_LOSS)?;
    Some(parse_accepted_loss(text).map_err(|error| format!("annotation {ANNOTATION_ACCEPT_LOSS}: {error}")))
}

/// Parses the GTID set whose loss a user accepts.
pub fn parse_accepted_loss(text: &str) -> Result<GtidSet, String> {
    if text.len() > ACCEPTED_LOSS_LEN_MAX {
        return Err(format!("the GTID set is longer than {ACCEPTED_LOSS_LEN_MAX} bytes; join its intervals"));
    }
    text.parse::<GtidSet>().map_err(|error| format!("{error}; expected UUID:FIRST-LAST, or an empty value for no loss"))
}

/// Converts a `MysqlFailover` that has not started into a user's failover request. Returns `None` if Baton created the
/// object and has yet to write its status.
fn request(record: &MysqlFailover, records: &[MysqlFailover]) -> Option<Request> {
    if made_by_baton(record) {
        return None;
    }
    let cause = &record.spec.cause;
    let forced = kind(record) == RecoveryKind::Forced && record.spec.role == LostRole::Primary;
    let mut problem = (!forced).then(|| {
        format!(
            "only Baton can start a recovery for {}; to force a failover, set spec.cause.analysis to {FORCED} and \
             spec.role to Primary",
            cause.analysis
        )
    });
    problem = problem.or_else(|| accepted_loss(record)?.err()).or_else(|| restored::refusal(record));
    let seen = seen(record, record.spec.expected.as_ref(), (&record.spec.cluster_name, records));
    problem = problem.or_else(|| seen.clone().err());
    let mut read = |field: &str, text: &Option<String>| {
        let addr = text.as_deref().map(str::parse::<ServerAddr>).transpose();
        addr.map_err(|error| problem = Some(format!("{field}: {error}"))).ok().flatten()
    };
    let (server, candidate) =
        (read("spec.cause.server", &cause.server), read("spec.candidate", &record.spec.candidate));
    let gone = record.spec.gone_servers.iter().cloned().map(Some);
    let gone = gone.filter_map(|text| read("spec.goneServers", &text)).collect();
    Some(Request {
        requested_by: String::new(),
        record: record.name_any(),
        uid: record.uid().unwrap_or_default(),
        server,
        seen: seen.unwrap_or_default(),
        candidate,
        reason: cause.reason.clone().unwrap_or_default(),
        skip_hooks: record.spec.skip_hooks,
        gone,
        // The name of this check is never displayed: only switchovers list their checks in the status.
        problem: problem.map(|reason| ("RequestValid", reason)),
        switchover: None,
    })
}

/// Checks whether a recovery has started and no user has acknowledged it.
pub fn is_unacknowledged(record: &MysqlFailover) -> bool {
    phase(record).is_some() && !record.acknowledged()
}

/// Selects the finished records of `cluster` to delete. Keeps the newest `keep` recoveries of the primary, and as many
/// of intermediate primaries.
///
/// Also keeps each record that still blocks automatic failovers: a promotion that is younger than the cooldown
/// `block_ms` and has not been acknowledged.
pub fn surplus<'a>(
    records: &'a [MysqlFailover],
    cluster: &str,
    keep: u32,
    block_ms: u64,
    now: Timestamp,
) -> Vec<&'a MysqlFailover> {
    let finished = |record: &&MysqlFailover| phase(record).is_some_and(Phase::finished);
    let mut own: Vec<_> =
        records.iter().filter(|record| record.spec.cluster_name == cluster).filter(finished).collect();
    own.sort_by_key(|record| std::cmp::Reverse((epoch(record), record.began())));
    // Always keep the newest `MysqlFailover` that replaced a primary, because it identifies the old primary.
    let replaced =
        |record: &&MysqlFailover| phase(record).is_some_and(Phase::promoted) && kind(record) != RecoveryKind::Reopen;
    let of_primary = |record: &&MysqlFailover| record.spec.role == LostRole::Primary;
    let newest = own.iter().copied().filter(of_primary).find(replaced);
    own.retain(|record| newest.is_none_or(|newest| !std::ptr::eq(newest, *record)));
    let (primary, others): (Vec<_>, Vec<_>) = own.into_iter().partition(|record| record.spec.role == LostRole::Primary);
    let beyond = |records: Vec<&'a MysqlFailover>, keep: u32| {
        records.into_iter().skip(usize::try_from(keep).unwrap_or(usize::MAX))
    };
    let keep_primary = keep.saturating_sub(u32::from(newest.is_some()));
    let blocks = |record: &&MysqlFailover| {
        let promoted = phase(record).is_some_and(Phase::promoted);
        promoted && !record.acknowledged() && age_ms(record, now) < block_ms
    };
    beyond(primary, keep_primary).chain(beyond(others, keep)).filter(|record| !blocks(record)).collect()
}

/// Returns how long the leader must wait before it takes over an unfinished recovery that is handed to a Job or leased
/// by one. Returns `None` if the leader need not wait.
pub fn hold(record: &MysqlFailover) -> Option<JobReservation> {
    let status = record.status.as_ref()?;
    let job = status.job.as_ref().filter(|job| job.message.is_none())?;
    let (patience_ms, what) = match (&status.claim, &status.executor) {
        (Some(claim), _) => {
            (u64::from(claim.duration_seconds).saturating_mul(1000), "did not renew its executor lease")
        }
        (None, None) if status.phase.is_some_and(|phase| read_phase(phase).promoted()) => {
            (COMPLETE_MS, "did not start the recovery")
        }
        (None, None) => (START_MS, "did not start the recovery"),
        (None, Some(_)) => return None,
    };
    let patience_ms = patience_ms.min(LEASE_MS_MAX);
    let version = record.resource_version().unwrap_or_default();
    let reason = format!("Job {} {what} within {patience_ms} ms", job.name);
    // A Job that has started extends its executor lease by itself.
    let allowance_ms = if status.claim.is_none() { crate::deadline::allowance_ms() } else { 0 };
    Some(JobReservation { version, patience_ms: patience_ms + allowance_ms, reason })
}
