//! What the records of a cluster say together: what is unfinished, what holds back the next automatic
//! failover, what a person asks for, what may go.

use std::collections::BTreeSet;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, ResourceExt, api::PostParams};

use super::{
    executor::hold,
    translate::{read_phase, recovery_of},
};
use crate::{
    api::{
        LABEL_CLUSTER, MysqlFailover,
        mysql_cluster::FailoverSummary,
        mysql_failover::{FORCED, LostRole},
    },
    core::{
        analysis::code::Code,
        id::{Epoch, ServerAddr},
        recovery::{Hold, Phase, Recovery, SWITCHOVER},
        relocation::hold::Earlier,
        request::Request,
        throttle::Past,
    },
    k8s::deadline::{CallError, call},
};

/// What the records of one cluster say.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct History {
    /// Every recovery, newest first.
    pub past: Vec<Past>,
    /// Name of one that was begun and is not finished; the newest if there are several.
    pub unfinished: Option<String>,
    /// That one is a switchover.
    pub switching: bool,
    /// Why the leader is not to go on with that one.
    pub hold: Option<Hold>,
    /// The newest that put one server in another's place.
    pub last: Option<Recovery>,
    /// What people ask for and nobody has begun, oldest first.
    pub requests: Vec<Request>,
    /// Every recovery of an intermediate primary.
    pub relocations: Vec<Earlier>,
    /// Name of one of those that was begun and is not finished.
    pub relocating: Option<String>,
    /// Records that cannot be read, with the reason.
    pub unreadable: Vec<(String, String)>,
}

/// Whether Baton made the record, rather than a person.
fn made_by_baton(record: &MysqlFailover) -> bool {
    record.labels().contains_key(LABEL_CLUSTER)
}

fn phase(record: &MysqlFailover) -> Option<Phase> {
    record.status.as_ref()?.phase.map(read_phase)
}

fn epoch(record: &MysqlFailover) -> Epoch {
    let epoch = record.status.as_ref().and_then(|status| status.epoch);
    Epoch(epoch.and_then(|epoch| u64::try_from(epoch).ok()).unwrap_or_default())
}

/// What `records` say about `cluster` at `now`. Records of other clusters are passed over.
#[must_use]
pub fn history(records: &[MysqlFailover], cluster: &str, now: Timestamp) -> History {
    let mut own: Vec<_> = records.iter().filter(|record| record.spec.cluster_name == cluster).collect();
    own.sort_by_key(|record| std::cmp::Reverse((epoch(record), record.name_any())));
    let mut waiting: Vec<_> = own.iter().copied().filter(|record| phase(record).is_none()).collect();
    waiting.sort_by_key(|record| (record.creation_timestamp().map(|time| time.0), record.name_any()));
    let requests = waiting.into_iter().filter_map(request).collect();
    let mut history = History { requests, ..History::default() };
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
            history.switching = record.spec.cause.analysis == SWITCHOVER;
            history.hold = hold(record);
        }
        match recovery_of(record) {
            Ok(recovery) if phase.promoted() && !recovery.cause.reopens() && history.last.is_none() => {
                history.last = Some(recovery);
            }
            Ok(_) => {}
            // What was refused at once never had more.
            Err(_) if phase == Phase::Refused => {}
            Err(error) => history.unreadable.push((record.name_any(), error.to_string())),
        }
    }
    history
}

/// The newest recovery of `cluster` in brief, for the status of its object; of switchovers alone with `switched`.
#[must_use]
pub fn summary(records: &[MysqlFailover], cluster: &str, switched: bool) -> Option<FailoverSummary> {
    let of_primary = |record: &&MysqlFailover| record.spec.role == LostRole::Primary && phase(record).is_some();
    let own = records.iter().filter(|record| record.spec.cluster_name == cluster).filter(of_primary);
    let own = own.filter(|record| !switched || record.spec.cause.analysis == SWITCHOVER);
    let newest = own.max_by_key(|record| epoch(record))?;
    let status = newest.status.as_ref()?;
    Some(FailoverSummary {
        record: newest.name_any(),
        // As it is read again: with more digits it would differ from what is written, and be written all the time.
        time: Time(Timestamp::from_second(newest.began()?.as_second()).ok()?),
        phase: format!("{:?}", phase(newest)?),
        from: status.old_primary.clone(),
        to: status.new_primary.clone(),
    })
}

/// Those recoveries that were not over when the records were as `before`, and how they ended.
pub fn ended<'a>(before: &[MysqlFailover], now: &'a [MysqlFailover]) -> Vec<(Phase, &'a MysqlFailover)> {
    let over = |record: &MysqlFailover| phase(record).filter(|phase| phase.finished());
    let were_over: BTreeSet<_> = before.iter().filter(|old| over(old).is_some()).map(|old| &old.metadata.uid).collect();
    let known = |record: &MysqlFailover| were_over.contains(&record.metadata.uid);
    now.iter().filter(|record| !known(record)).filter_map(|record| Some((over(record)?, record))).collect()
}

fn age_ms(record: &MysqlFailover, now: Timestamp) -> u64 {
    let age_ms = record.began().map_or(0, |began| now.as_millisecond().saturating_sub(began.as_millisecond()));
    u64::try_from(age_ms).unwrap_or_default()
}

/// `None`: it names no server that can be read, and is about none.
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
        acknowledged: record.acknowledged(),
        made: record.status.as_ref().and_then(|status| status.new_primary.as_deref()?.parse().ok()),
        old: record.status.as_ref().and_then(|status| status.old_primary.as_deref()?.parse().ok()),
        reopened: made_by_baton(record) && phase != Phase::Refused && reopens(record),
    }
}

fn reopens(record: &MysqlFailover) -> bool {
    record.spec.cause.analysis == Code::NoWritablePrimary.name()
}

/// What a record that nobody has begun asks for; `None`: it is Baton's own, on its way.
fn request(record: &MysqlFailover) -> Option<Request> {
    if made_by_baton(record) {
        return None;
    }
    let cause = &record.spec.cause;
    let forced = cause.analysis == FORCED && record.spec.role == LostRole::Primary;
    let mut problem = (!forced).then(|| {
        format!("a failover for {} is made by Baton alone: set spec.cause.analysis to {FORCED}", cause.analysis)
    });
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
        candidate,
        reason: cause.reason.clone().unwrap_or_default(),
        skip_hooks: record.spec.skip_hooks,
        gone,
        // Only switchovers tell their checks.
        problem: problem.map(|reason| ("RequestValid", reason)),
        switchover: None,
    })
}

/// Whether a record was begun and nobody has taken note of it.
#[must_use]
pub fn unnoted(record: &MysqlFailover) -> bool {
    phase(record).is_some() && !record.acknowledged()
}

/// Writes `status.acknowledged` where the annotation says so and the status does not yet.
///
/// # Errors
/// [`CallError`]; a conflict is none: the next version of the record comes by the watch.
pub async fn acknowledge(api: &Api<MysqlFailover>, record: &MysqlFailover) -> Result<bool, CallError> {
    let Some(mut status) = record.status.clone().filter(|status| !status.acknowledged) else { return Ok(false) };
    if record.acknowledger().is_none() {
        return Ok(false);
    }
    status.acknowledged = true;
    let record = MysqlFailover { status: Some(status), ..record.clone() };
    let (name, params) = (record.name_any(), PostParams::default());
    match call("acknowledge the MysqlFailover", api.replace_status(&name, &params, &record)).await {
        Ok(_) => Ok(true),
        Err(error) if error.is_conflict() || error.is_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Finished records of `cluster` beyond the newest `keep` of the primary and as many of intermediate ones. What holds the
/// next automatic failover back, within `block_ms` and until somebody takes note, stays.
#[must_use]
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
    // Who was replaced last is known by it.
    let replaced = |record: &&MysqlFailover| phase(record).is_some_and(Phase::promoted) && !reopens(record);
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
