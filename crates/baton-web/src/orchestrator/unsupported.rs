//! orchestrator calls that Baton does not support. Each fails with the reason and, if there is one, an alternative, for
//! the person who has to adapt the calling script. Calls that list data that Baton does not keep return an empty list.

use axum::{Json, response::IntoResponse, routing::get};
use serde_json::{Value, json};

use super::{error, table::Table};

const LEASE: &str = "the leader is elected with a Kubernetes Lease, not Raft; use raft-yield-hint to change the leader";
const GTID: &str = "Baton moves replicas only by GTID; use relocate";
const METRICS: &str = "scrape the Prometheus metrics at /metrics on the operator's metrics port";

/// Calls that always fail, with the reason.
const REFUSED: &[(&[&str], &str)] = &[
    (&["enable-gtid", "disable-gtid"], "use relocate, which enables GTID auto-positioning if both servers have GTIDs"),
    (
        &["change-master-credentials"],
        "set replication-username and replication-password in the cluster's Secret; a replica gets them when it \
         is relocated",
    ),
    (&["kill-query"], "run KILL on the server"),
    (&["last-pseudo-gtid", "master-equivalent", "regroup-replicas-bls"], GTID),
    (&["make-master", "make-local-master"], "use graceful-master-takeover to promote a replica"),
    (&["snapshot-topologies"], "Baton keeps no topology history; use audit-recovery to list past recoveries"),
    (
        &["register-hostname-unresolve", "deregister-hostname-unresolve"],
        "replicas connect to their source by the address that the MysqlCluster uses for it",
    ),
    (&["headers"], "request headers can contain passwords"),
    (&["raft-add-peer", "raft-remove-peer", "raft-snapshot", "raft-follower-health-report"], LEASE),
    (
        &["raft-peers", "raft-status"],
        "use status to find the leader, and kubectl get pods to list the operator replicas",
    ),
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
        "Baton has no agents on database servers",
    ),
    (&["replication-analysis-changelog"], "see the Events of the MysqlCluster and the metrics for past problems"),
    (&["discovery-metrics-raw", "discovery-queue-metrics-raw"], METRICS),
    (&["backend-query-metrics-raw", "write-buffer-metrics-raw"], METRICS),
];

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    for (names, reason) in REFUSED {
        for name in *names {
            let why = format!("{name} is not supported: {reason}");
            let call = || {
                let why = why.clone();
                get(async move || error(why))
            };
            table =
                table.refused(&format!("/{name}"), &why, call()).refused(&format!("/{name}/{{*rest}}"), &why, call());
        }
    }
    for (names, reason) in EMPTY {
        let about = format!("Always returns an empty list: {reason}");
        for path in names.iter().flat_map(|name| [format!("/{name}"), format!("/{name}/{{*rest}}")]) {
            let call = get(async || Json::<Value>(json!([])).into_response());
            table = table.plain::<Vec<Value>>(&path, &about, call);
        }
    }
    table
}
