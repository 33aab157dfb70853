//! Panels of the operator dashboard.

use super::panel::{Kind, Panel, quantile};

/// Returns the panels of the operator dashboard.
pub(super) fn panels() -> Vec<Panel> {
    leadership().into_iter().chain(process()).collect()
}

fn panel(
    title: &'static str,
    about: &'static str,
    kind: Kind,
    size: (u64, u64),
    query: &str,
    by: &'static str,
) -> Panel {
    Panel { title, description: about, kind, size, queries: vec![(query.to_owned(), by)] }
}

fn lines(title: &'static str, about: &'static str, unit: &'static str, query: &str, by: &'static str) -> Panel {
    panel(title, about, Kind::Lines(unit), (12, 8), query, by)
}

/// Returns the panels for the replicas, their Leases and their writes to the API server.
fn leadership() -> Vec<Panel> {
    let renewed = "baton_lease_renewed_timestamp_seconds";
    vec![
        panel("Replicas", "Running operator replicas.", Kind::Number, (6, 4), "count(baton_build_info)", ""),
        panel("Leaders", "Should be 1. Failover needs a leader.", Kind::Number, (6, 4), "sum(baton_leader)", ""),
        panel(
            "Versions",
            "Operator replicas by version.",
            Kind::Number,
            (6, 4),
            "count by (version) (baton_build_info)",
            "{{version}}",
        ),
        panel(
            "Shards without a leader",
            "Should be 0.",
            Kind::Number,
            (6, 4),
            "max(baton_shards) - sum(baton_shards_led)",
            "",
        ),
        panel("Leader", "Replica that holds the Lease.", Kind::Timeline, (24, 5), "baton_leader", "{{instance}}"),
        lines(
            "Leadership changes",
            "Times that each replica gained or lost leadership. Should stay constant.",
            "short",
            "sum by (instance, to) (baton_leader_transitions_total)",
            "{{instance}}: {{to}}",
        ),
        lines(
            "Time since the last Lease renewal",
            "Measured on the leader at scrape time. Includes clock skew between the operator and Prometheus.",
            "s",
            &format!("timestamp({renewed}) - {renewed} and baton_leader == 1"),
            "{{instance}}",
        ),
        lines(
            "Lease renewal latency",
            "99th percentile of the Lease renewal duration, by outcome.",
            "s",
            &quantile(0.99, "le, outcome", "rate(baton_lease_renewal_seconds_bucket[$__rate_interval])"),
            "{{outcome}}",
        ),
        lines(
            "Writes to the API server",
            "Writes per second, excluding Lease renewals. Should be zero when idle.",
            "ops",
            "sum by (kind, outcome) (rate(baton_api_write_seconds_count[$__rate_interval]))",
            "{{kind}}: {{outcome}}",
        ),
    ]
}

/// Returns the panels for the resources that each replica uses.
fn process() -> Vec<Panel> {
    let own = |metric: &str| format!("{metric} and on (job, instance) baton_build_info");
    vec![
        Panel {
            queries: vec![
                (own("process_resident_memory_bytes"), "{{instance}}"),
                ("baton_memory_limit_bytes > 0".to_owned(), "{{instance}}: limit"),
            ],
            ..lines("Memory", "Resident memory and memory limit of each replica.", "bytes", "", "")
        },
        lines(
            "CPU",
            "CPU cores used by each replica.",
            "short",
            &own("rate(process_cpu_seconds_total[$__rate_interval])"),
            "{{instance}}",
        ),
        lines("Open files", "File descriptors, including sockets.", "short", &own("process_open_fds"), "{{instance}}"),
        lines("Traces lost", "Recovery traces not exported.", "short", "baton_traces_lost_total", "{{instance}}"),
    ]
}
