//! Conversion of `MysqlFailover` records to orchestrator's recovery format, for `audit-recovery` and the calls that
//! start a recovery.

use baton_api::v1alpha1::{
    ANNOTATION_ACKNOWLEDGED_BY, ANNOTATION_ACKNOWLEDGED_COMMENT, MysqlFailover,
    mysql_failover::{
        LostRole, MysqlFailoverStatus,
        status::{FailoverPhase, StepOutcome},
    },
};
use baton_core::{diagnose::analysis::code::Code, model::id::ServerAddr};
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    analysis::Entry,
    cluster::{Cluster, Key},
    fields::Coordinates,
    instance::stamp,
    timestamps::rfc3339_stamp,
};

/// Number of hexadecimal digits of an object's UID that form the low bits of its numeric ID. The high bits are the
/// creation time in seconds. Until the year 2242, the ID fits in the 53 bits that every JSON parser represents exactly.
const UID_DIGITS: usize = 5;

/// A recovery: a failover, a switchover or a relocation of replicas.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Recovery {
    id: u64,
    #[serde(rename = "UID")]
    pub(super) uid: String,
    analysis_entry: Entry,
    pub(super) successor_key: Option<Key>,
    successor_alias: String,
    successor_binlog_coordinates: Option<Coordinates>,
    is_active: bool,
    is_successful: bool,
    lost_replicas: Vec<Key>,
    participating_instance_keys: Vec<Key>,
    all_errors: Vec<String>,
    recovery_start_timestamp: String,
    recovery_end_timestamp: String,
    processing_node_hostname: String,
    processing_node_token: String,
    pub(super) acknowledged: bool,
    acknowledged_at: String,
    acknowledged_by: String,
    acknowledged_comment: String,
    last_detection_id: u64,
    related_recovery_id: u64,
    #[serde(rename = "Type")]
    kind: &'static str,
    recovery_type: &'static str,
}

/// One step of a recovery, with its result.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Step {
    id: usize,
    #[serde(rename = "RecoveryUID")]
    uid: String,
    audit_at: String,
    message: String,
}

/// Parses a server address from a MysqlFailover record.
pub(super) fn key(server: &str) -> Option<Key> {
    server.parse::<ServerAddr>().ok().as_ref().map(Key::from)
}

/// Returns the numeric ID by which orchestrator's clients identify a recovery.
pub(super) fn id(record: &MysqlFailover) -> u64 {
    let created = record.metadata.creation_timestamp.as_ref().map(|time| time.0);
    number(created, record.metadata.uid.as_deref())
}

/// Derives a numeric ID from an object's creation time and UID. Objects created in a later second get higher IDs.
pub(super) fn number(created: Option<Timestamp>, uid: Option<&str>) -> u64 {
    let second = created.and_then(|created| u64::try_from(created.as_second()).ok()).unwrap_or_default();
    let digits = uid.and_then(|uid| u64::from_str_radix(uid.get(..UID_DIGITS)?, 16).ok());
    (second << (4 * UID_DIGITS)) | digits.unwrap_or_default()
}

/// Returns orchestrator's `UID` of a recovery, which is the name of the MysqlFailover record and not its Kubernetes
/// UID.
pub(super) fn uid(record: &MysqlFailover) -> &str {
    record.metadata.name.as_deref().unwrap_or_default()
}

/// Returns the server that failed or was replaced.
pub(super) fn lost(record: &MysqlFailover) -> Option<&str> {
    // Prefer the status, because the spec of a forced failover need not name the server.
    let known = record.status.as_ref().and_then(|status| status.old_primary.as_deref());
    known.or(record.spec.cause.server.as_deref())
}

/// Checks whether the recovery has promoted a replacement for the failed server.
fn promoted(record: &MysqlFailover) -> bool {
    phase(record).promoted()
}

/// Checks whether the recovery is still running.
pub(super) fn active(record: &MysqlFailover) -> bool {
    !phase(record).finished()
}

fn phase(record: &MysqlFailover) -> FailoverPhase {
    record.status.as_ref().and_then(|status| status.phase).unwrap_or_default()
}

/// Converts a failover record to orchestrator's recovery format.
pub(super) fn recovery(cluster: &Cluster, record: &MysqlFailover) -> Recovery {
    let nothing = MysqlFailoverStatus::default();
    let status = record.status.as_ref().unwrap_or(&nothing);
    let (finished, promoted) = (!active(record), promoted(record));
    let lost_primary = record.spec.role == LostRole::Primary;
    let (id, began) = (id(record), record.began());
    let ended = status.timings.as_ref().and_then(|timings| timings.completed).filter(|_| finished);
    let candidates: Vec<_> = status.candidates.iter().filter_map(|candidate| key(&candidate.server)).collect();
    let failed = status.steps.iter().filter(|step| step.outcome == StepOutcome::Failed);
    let failed =
        failed.map(|step| format!("{} on {}: {}", step.step, step.server, step.reason.clone().unwrap_or_default()));
    let successor = status.new_primary.as_deref().filter(|_| promoted);
    let successor = successor.and_then(|server| server.parse::<ServerAddr>().ok());
    let probe = successor.as_ref().and_then(|addr| cluster.picture.snapshot.last(addr));
    Recovery {
        id,
        uid: uid(record).to_owned(),
        analysis_entry: failure(cluster, record, &candidates),
        successor_key: successor.as_ref().map(Key::from),
        successor_alias: probe.and_then(|probe| probe.facts.server_alias.clone()).unwrap_or_default(),
        successor_binlog_coordinates: None,
        is_active: !finished,
        is_successful: promoted,
        lost_replicas: status.lost_replicas.iter().filter_map(|server| key(server)).collect(),
        participating_instance_keys: candidates,
        all_errors: status.message.clone().into_iter().chain(failed).filter(|text| !text.is_empty()).collect(),
        recovery_start_timestamp: began.map(rfc3339_stamp).unwrap_or_default(),
        recovery_end_timestamp: began.zip(ended).map(|(began, ms)| rfc3339_stamp(later(began, ms))).unwrap_or_default(),
        processing_node_hostname: status.executor.clone().unwrap_or_default(),
        processing_node_token: String::new(),
        acknowledged: record.acknowledged(),
        acknowledged_at: acknowledged_at(record).map(rfc3339_stamp).unwrap_or_default(),
        acknowledged_by: record.acknowledger().unwrap_or_default().to_owned(),
        acknowledged_comment: comment(record).unwrap_or_default().to_owned(),
        // Baton detects a failure and records its recovery at the same moment, so both have the same ID.
        last_detection_id: id,
        related_recovery_id: id,
        kind: if lost_primary { "MasterRecovery" } else { "IntermediateMasterRecovery" },
        recovery_type: if lost_primary { "MasterRecoveryGTID" } else { "NotMasterRecovery" },
    }
}

/// Builds the analysis entry for the failure that caused a recovery. The cluster is named after the failed server,
/// which for a failover is the name that the cluster had before.
fn failure(cluster: &Cluster, record: &MysqlFailover, candidates: &[Key]) -> Entry {
    let lost = lost(record).unwrap_or_default().to_owned();
    let server = key(&lost).unwrap_or_default();
    let mut details = cluster.info();
    details.cluster_name = lost;
    let cause = &record.spec.cause;
    let what = (analysis_name(&cause.analysis), cause.reason.clone().unwrap_or_default());
    // The candidates for replacing a primary are its replicas.
    let replicas = (record.spec.role == LostRole::Primary).then(|| candidates.to_vec());
    Entry::past(server, details, what, record.began().map(stamp).unwrap_or_default(), replicas)
}

/// Returns the comment that was given when the recovery was acknowledged.
pub(super) fn comment(record: &MysqlFailover) -> Option<&str> {
    record.metadata.annotations.as_ref()?.get(ANNOTATION_ACKNOWLEDGED_COMMENT).map(String::as_str)
}

/// Returns when the recovery was acknowledged. The time comes from `managedFields`, where the API server records when
/// the annotation was written.
pub(super) fn acknowledged_at(record: &MysqlFailover) -> Option<Timestamp> {
    record.acknowledger()?;
    let place = format!("/f:metadata/f:annotations/f:{}", ANNOTATION_ACKNOWLEDGED_BY.replace('/', "~1"));
    let mut entries = record.metadata.managed_fields.iter().flatten();
    let entry = entries.find(|entry| entry.fields_v1.as_ref().is_some_and(|all| all.0.pointer(&place).is_some()));
    entry?.time.as_ref().map(|time| time.0)
}

/// Returns the steps of a recovery, oldest first.
pub(super) fn steps(record: &MysqlFailover) -> Vec<Step> {
    let steps = record.status.iter().flat_map(|status| &status.steps);
    let at = |ms| record.began().map(|began| stamp(later(began, ms))).unwrap_or_default();
    let step = |(id, step): (usize, &baton_api::v1alpha1::mysql_failover::status::StepStatus)| Step {
        id: id.saturating_add(1),
        uid: uid(record).to_owned(),
        audit_at: at(step.started_ms),
        message: match &step.reason {
            Some(reason) => format!("{} on {}: {reason}", step.step, step.server),
            None => format!("{} on {}: done in {} ms", step.step, step.server, step.took_ms),
        },
    };
    steps.enumerate().map(step).collect()
}

fn later(began: Timestamp, ms: i64) -> Timestamp {
    Timestamp::from_millisecond(began.as_millisecond().saturating_add(ms)).unwrap_or(began)
}

/// Returns orchestrator's name for an analysis code, or the code itself if orchestrator has no equivalent.
pub(super) fn analysis_name(name: &str) -> String {
    let code = Code::ALL.iter().find(|code| code.name() == name);
    code.and_then(|code| code.row().orchestrator).unwrap_or(name).to_owned()
}
