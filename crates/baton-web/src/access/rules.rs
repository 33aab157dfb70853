//! Classification of HTTP requests as read-only or writing. Any call that is not listed here needs write permission, so
//! a new call is restricted by default. The HTTP method is no guide, because orchestrator's API makes changes with GET.

use axum::http::Method;

use crate::orchestrator::paths;

/// Read-only calls of orchestrator's API, by the first segment of their path. The list may include calls that Baton
/// does not implement.
const READING: &[&str] = &[
    // Clusters and servers.
    "all-instances",
    "bulk-instances",
    "bulk-promotion-rules",
    "cluster",
    "cluster-info",
    "cluster-osc-replicas",
    "cluster-pool-instances",
    "clusters",
    "clusters-info",
    "heuristic-cluster-pool-instances",
    "heuristic-cluster-pool-lag",
    "hostname-resolve-cache",
    "instance",
    "instance-replicas",
    "locate-gtid-errant",
    "master",
    "masters",
    "resolve",
    "restart-replica-statements",
    "search",
    "tag-value",
    "tagged",
    "tags",
    "topology",
    "topology-tabulated",
    "topology-tags",
    // Problems and history.
    "active-cluster-recovery",
    "audit",
    "audit-failure-detection",
    "audit-recovery",
    "audit-recovery-steps",
    "automated-recovery-filters",
    "backend-query-metrics-raw",
    "blocked-recoveries",
    "can-replicate-from",
    "can-replicate-from-gtid",
    "check-global-recoveries",
    "discovery-metrics-raw",
    "discovery-queue-metrics-raw",
    "downtimed",
    "in-maintenance",
    "maintenance",
    "problems",
    "recently-active-cluster-recovery",
    "recently-active-instance-recovery",
    "replication-analysis",
    "replication-analysis-changelog",
    "write-buffer-metrics-raw",
    // Status of the operator.
    "_ping",
    "agent-active-seeds",
    "agent-recent-seeds",
    "agents",
    "health",
    "lb-check",
    "leader-check",
    "raft-health",
    "raft-leader",
    "raft-peers",
    "raft-state",
    "raft-status",
    "routed-leader-check",
    "seeds",
    "status",
];

/// Page paths outside the API calls. On these paths, the HTTP method determines whether a request is read-only.
const PAGES: [&str; 3] = ["/", "/api", "/web"];

/// Checks whether a request may change something and therefore needs write permission.
pub(crate) fn is_write(method: &Method, path: &str) -> bool {
    let path = paths::canonical_path(path);
    match path.strip_prefix(paths::PREFIX) {
        Some(call) => !READING.contains(&call.split('/').next().unwrap_or_default()),
        None => !(method.is_safe() && (PAGES.contains(&path.as_str()) || path.starts_with("/web/"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_paths_require_write_permission() {
        for path in [
            "/api/clusters",
            "/api/instance-slaves/db-1/3306",
            "/api/downtimed/",
            "/api",
            "/api/",
            "/",
            "/web/clusters",
        ] {
            assert!(!is_write(&Method::GET, path) && !is_write(&Method::HEAD, path), "{path}");
        }
        for path in [
            "/api/stop-slave/db-1/3306",
            "/api/new-call",
            "/api//clusters",
            "/api/%63lusters",
            "/api/clusters-/x",
            "/API/clusters",
            "/webhook",
            "/debug",
        ] {
            assert!(is_write(&Method::GET, path) && is_write(&Method::HEAD, path), "{path}");
        }
        assert!(is_write(&Method::POST, "/web/clusters"));
    }
}
