//! orchestrator calls that Baton does not support. Each fails with the reason and, if there is one, an alternative, for
//! the person who has to adapt the calling script. Calls that list data that Baton does not keep return an empty list.

use axum::{Json, response::IntoResponse, routing::get};
use serde_json::{Value, json};

use super::{error, table::Table};

const LEASE: &str = "a Lease decides who leads; raft-yield-hint has another replica lead";
const GTID: &str = "servers are moved by GTID: relocate does it";
const METRICS: &str = "metrics are for Prometheus, at /metrics of another port";

/// Calls that always fail, with the reason.
const REFUSED: &[(&[&str], &str)] = &[
    (
        &["enable-gtid", "disable-gtid"],
        "a replica that is moved uses GTID where both servers have it: relocate does it",
    ),
    (
        &["change-master-credentials"],
        "a replica that is moved gets the account in the Secret of the MysqlCluster (replication-username)",
    ),
    (&["kill-query"], "no client's statement is ended on demand: run KILL on the server"),
    (&["last-pseudo-gtid", "master-equivalent", "regroup-replicas-bls"], GTID),
    (&["make-master", "make-local-master"], "graceful-master-takeover makes a replica the master"),
    (&["snapshot-topologies"], "no history of topologies is kept; audit-recovery tells what was changed"),
    (
        &["register-hostname-unresolve", "deregister-hostname-unresolve"],
        "replicas are given the names by which the MysqlCluster knows their sources",
    ),
    (&["headers"], "headers are not told, because they can hold passwords"),
    (&["raft-add-peer", "raft-remove-peer", "raft-snapshot", "raft-follower-health-report"], LEASE),
    (&["raft-peers", "raft-status"], "status tells who leads, and kubectl get pods which replicas there are"),
    (&["discovery-metrics-aggregated", "discovery-queue-metrics-aggregated"], METRICS),
    (&["backend-query-metrics-aggregated", "write-buffer-metrics-aggregated"], METRICS),
];

/// Calls that always return an empty list, with the reason.
const EMPTY: &[(&[&str], &str)] = &[
    (
        &[
            "agents",
            "agent",
            "agent-umount",
            "agent-mount",
            "agent-create-snapshot",
            "agent-removelv",
            "agent-mysql-stop",
            "agent-mysql-start",
            "agent-seed",
            "agent-active-seeds",
            "agent-recent-seeds",
            "agent-seed-details",
            "agent-seed-states",
            "agent-abort-seed",
            "agent-custom-command",
            "seeds",
        ],
        "there are no agents on database servers",
    ),
    (&["replication-analysis-changelog"], "Events of the MysqlCluster and metrics tell what was wrong and when"),
    (&["discovery-metrics-raw", "discovery-queue-metrics-raw"], METRICS),
    (&["backend-query-metrics-raw", "write-buffer-metrics-raw"], METRICS),
];

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    for (names, reason) in REFUSED {
        for name in *names {
            let why = format!("{name} does nothing here: {reason}");
            let call = || {
                let why = why.clone();
                get(async move || error(why))
            };
            table =
                table.refused(&format!("/{name}"), &why, call()).refused(&format!("/{name}/{{*rest}}"), &why, call());
        }
    }
    for (names, reason) in EMPTY {
        let about = format!("Nothing: {reason}");
        for path in names.iter().flat_map(|name| [format!("/{name}"), format!("/{name}/{{*rest}}")]) {
            let call = get(async || Json::<Value>(json!([])).into_response());
            table = table.plain::<Vec<Value>>(&path, &about, call);
        }
    }
    table
}
