//! The `audit` call: actions on servers and their authors, derived from the resources that record them.

use std::{cmp::Reverse, collections::BTreeMap};

use axum::{
    Json,
    extract::{Path, State},
    response::IntoResponse,
    routing::get,
};
use baton_api::v1alpha1::{
    MysqlFailover, MysqlOperation, MysqlSwitchover, mysql_failover::SWITCHOVER, mysql_registration::AuditEntry,
};
use baton_client::render::{history::unrecorded, record};
use baton_core::{
    failover::recovery::RecoveryKind,
    model::id::{ClusterKey, ServerAddr},
};
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    ApiResult, Backend,
    cluster::{self, Key},
    clusters_containing,
    instance::stamp,
    operations::attribution,
    recovery,
    recovery_history::PAGE,
    registrations,
    table::Table,
};

type Server = (String, String);

/// An entry in the audit log.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Audit {
    audit_id: u64,
    audit_timestamp: String,
    pub(crate) audit_type: String,
    pub(crate) audit_instance_key: Key,
    pub(crate) message: String,
    /// Pod names at the time of the entry, by address.
    #[serde(skip)]
    pub(crate) pods: BTreeMap<String, String>,
}

/// An audit entry and its time, if known.
pub(crate) type Entry = (Option<Timestamp>, Audit);

pub(super) fn routes() -> Table {
    let of_server = "The audit log of a server, newest first";
    Table::default()
        .plain::<Vec<Audit>>("/audit", "The audit log, newest first", get(|backend| audit(backend, None, 0)))
        .plain::<Vec<Audit>>(
            "/audit/{page}",
            "The audit log, newest first, in pages of 20",
            get(|backend, Path(page): Path<usize>| audit(backend, None, page)),
        )
        .plain::<Vec<Audit>>(
            "/audit/instance/{host}/{port}",
            of_server,
            get(|backend, Path(server): Path<Server>| audit(backend, Some(server), 0)),
        )
        .plain::<Vec<Audit>>(
            "/audit/instance/{host}/{port}/{page}",
            "The audit log of a server, newest first, in pages of 20",
            get(|backend, Path((host, port, page)): Path<(String, String, usize)>| {
                audit(backend, Some((host, port)), page)
            }),
        )
}

/// Responds with one page of the audit log, optionally filtered to one server. The server need not exist any more.
async fn audit(State(backend): State<Backend>, server: Option<Server>, page: usize) -> ApiResult {
    let server = server.map(|(host, port)| format!("{host}:{port}").parse::<ServerAddr>()).transpose();
    let server = server.map_err(|error| error.to_string())?;
    let clusters = match &server {
        Some(server) => {
            clusters_containing(&backend, |clusters| cluster::of_server(clusters, server).is_some()).await?
        }
        None => backend.complete().await?,
    };
    let only = server.as_ref().map(Key::from);
    // Add the audit entries newest first, because the stable sort below keeps entries of the same second in this order.
    let mut all: Vec<_> = backend.switched().iter().rev().map(|change| of_change("all clusters", change)).collect();
    let mut unserved = backend.unserved();
    unserved.retain(|(key, ..)| clusters.iter().all(|cluster| cluster.key != *key));
    let served = clusters.into_iter().map(|cluster| (cluster.key, cluster.registered, cluster.records));
    for (key, registered, records) in served.chain(unserved) {
        let (switchovers, operations) = (backend.switchovers(&key), backend.operations(&key));
        all.extend(of_cluster(&key, &registered.changes, &records, &switchovers, &operations));
    }
    all.retain(|(_, audit)| only.as_ref().is_none_or(|only| *only == audit.audit_instance_key));
    all.sort_by_key(|(at, _)| Reverse(*at));
    let named = |audit: Audit| Audit { audit_type: recovery::analysis_name(&audit.audit_type), ..audit };
    let audits = all.into_iter().map(|(_, audit)| named(audit)).skip(page.saturating_mul(PAGE)).take(PAGE);
    Ok(Json(audits.collect::<Vec<_>>()).into_response())
}

/// Collects the audit entries of a cluster. Analysis codes keep Baton's names, because the web page also shows these
/// entries.
pub(crate) fn of_cluster(
    key: &ClusterKey,
    changes: &[AuditEntry],
    records: &[MysqlFailover],
    switchovers: &[MysqlSwitchover],
    operations: &[MysqlOperation],
) -> Vec<Entry> {
    let name = key.to_string();
    let changes = changes.iter().rev().map(|change| unverified(of_change(&name, change)));
    let switched = unrecorded(records, switchovers).filter_map(of_switchover).map(unverified);
    let recovered = records.iter().map(|found| {
        let entry = of_recovery(found, switchovers);
        let cause = &found.spec.cause;
        let has_author = RecoveryKind::of(&cause.analysis).is_requested() || cause.reason.is_some();
        if has_author { unverified(entry) } else { entry }
    });
    let acknowledgments = records.iter().filter_map(of_acknowledgement).map(unverified);
    let operated = operations.iter().map(of_operation).map(unverified);
    changes.chain(switched).chain(recovered).chain(acknowledgments).chain(operated).collect()
}

/// Marks an audit entry's author as unverified. This applies to entries from objects in the cluster's namespace, where
/// any editor can write any author. The mark comes last, so that no user-supplied text can follow it.
pub(crate) fn unverified((at, audit): Entry) -> Entry {
    (at, Audit { message: format!("{} (author unverified)", audit.message), ..audit })
}

/// Formats the requester for an audit entry, unless `reason` already has the same text, as it does for requests made
/// through this API.
fn requester_note(by: Option<&String>, reason: Option<&String>) -> Option<String> {
    let by = by?;
    let repeats = reason.is_some_and(|reason| [attribution(by), legacy_attribution(by)].contains(reason));
    (!repeats).then(|| attribution(by))
}

/// Returns the wording of [`attribution`] that earlier releases stored in the `reason` field of resources. Audit IDs
/// are hashed from it, so it must not change.
fn legacy_attribution(requester: &str) -> String {
    format!("asked for by {requester}")
}

/// Returns who requested the switchover that a failover record describes. Records written by earlier Baton versions
/// lack the requester, so the `MysqlSwitchover` is the fallback.
fn requested_by<'a>(found: &'a MysqlFailover, switchovers: &'a [MysqlSwitchover]) -> Option<&'a String> {
    let switchover = found.status.as_ref()?.switchover.as_ref()?;
    let own = switchovers.iter().find(|one| one.metadata.uid.as_ref() == Some(&switchover.uid));
    switchover.requested_by.as_ref().or(own.and_then(|own| own.spec.requested_by.as_ref()))
}

fn of_recovery(found: &MysqlFailover, switchovers: &[MysqlSwitchover]) -> Entry {
    let at = found.began();
    let by = requester_note(requested_by(found, switchovers), found.spec.cause.reason.as_ref());
    let parts = [Some(record::cause(found)), by, Some(record::result(found))];
    let audit = Audit {
        audit_id: recovery::id(found),
        audit_timestamp: at.map(stamp).unwrap_or_default(),
        audit_type: found.spec.cause.analysis.clone(),
        audit_instance_key: recovery::lost(found).and_then(recovery::key).unwrap_or_default(),
        pods: found.status.as_ref().map(|status| status.pods.clone()).unwrap_or_default(),
        message: parts.into_iter().flatten().collect::<Vec<_>>().join("; "),
    };
    (at, audit)
}

/// Builds the audit entry for a finished switchover that has no failover record, usually because it was refused.
fn of_switchover(found: &MysqlSwitchover) -> Option<Entry> {
    let (spec, status) = (&found.spec, found.status.as_ref()?);
    status.phase.filter(|phase| phase.finished())?;
    let at = found.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let to = spec.to.as_ref().map(|to| format!("to {to}"));
    let by = requester_note(spec.requested_by.as_ref(), spec.reason.as_ref());
    let parts = [to, by, spec.reason.clone(), Some(record::switchover_result(found))];
    let audit = Audit {
        audit_id: recovery::number(at, found.metadata.uid.as_deref()),
        audit_timestamp: at.map(stamp).unwrap_or_default(),
        audit_type: SWITCHOVER.to_owned(),
        audit_instance_key: status.from.as_deref().and_then(recovery::key).unwrap_or_default(),
        pods: BTreeMap::new(),
        message: parts.into_iter().flatten().collect::<Vec<_>>().join("; "),
    };
    Some((at, audit))
}

/// Builds the audit entry for an acknowledged recovery. The entry is filed under the server that failed.
fn of_acknowledgement(found: &MysqlFailover) -> Option<Entry> {
    let (at, by) = (recovery::acknowledged_at(found), found.acknowledger()?);
    let parts = [Some(recovery::uid(found)), recovery::comment(found).filter(|comment| !comment.is_empty())];
    let parts = parts.into_iter().flatten().collect::<Vec<_>>().join("; ");
    let audit = Audit {
        audit_id: registrations::number(&("ack-recovery", &found.metadata.uid)),
        audit_timestamp: at.map(stamp).unwrap_or_default(),
        audit_type: "ack-recovery".to_owned(),
        audit_instance_key: recovery::lost(found).and_then(recovery::key).unwrap_or_default(),
        pods: found.status.as_ref().map(|status| status.pods.clone()).unwrap_or_default(),
        message: format!("{parts}; {}", attribution(by)),
    };
    Some((at, audit))
}

fn of_operation(found: &MysqlOperation) -> Entry {
    let at = found.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let (spec, status) = (&found.spec, found.status.clone().unwrap_or_default());
    let to = spec.source.as_ref().or(spec.binary_log.as_ref()).map(|to| format!("to {to}"));
    let by = spec.requested_by.as_deref().map(attribution);
    let phase = status.phase.map_or("waiting".to_owned(), |phase| format!("{phase:?}"));
    let parts = [to, by, spec.reason.clone(), Some(phase), status.message];
    let audit = Audit {
        audit_id: recovery::number(at, found.metadata.uid.as_deref()),
        audit_timestamp: at.map(stamp).unwrap_or_default(),
        audit_type: format!("{:?}", spec.action),
        audit_instance_key: recovery::key(&spec.server).unwrap_or_default(),
        pods: status.pods,
        message: parts.into_iter().flatten().collect::<Vec<_>>().join("; "),
    };
    (at, audit)
}

/// Builds the audit entry for a recorded change. `target` names the scope, such as a cluster, if the change does not
/// apply to a single server.
pub(crate) fn of_change(target: &str, found: &AuditEntry) -> Entry {
    let AuditEntry { at, what, server, pod, by, details: detail } = found;
    let parts = [server.is_none().then_some(target), Some(detail.as_str()).filter(|detail| !detail.is_empty())];
    let audit = Audit {
        audit_id: registrations::number(&(target, at.0.as_second(), what, server, detail, legacy_attribution(by))),
        audit_timestamp: stamp(at.0),
        audit_type: what.clone(),
        audit_instance_key: server.as_deref().and_then(recovery::key).unwrap_or_default(),
        pods: server.clone().zip(pod.clone()).into_iter().collect(),
        message: parts.into_iter().flatten().chain([attribution(by).as_str()]).collect::<Vec<_>>().join("; "),
    };
    (Some(at.0), audit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requester_is_not_repeated_after_a_current_or_legacy_reason() {
        let note = |reason: &str| requester_note(Some(&"ann".to_owned()), Some(&reason.to_owned()));
        assert_eq!((note("requested by ann"), note("asked for by ann")), (None, None));
        assert_eq!(note("new disk").as_deref(), Some("requested by ann"));
    }
}
