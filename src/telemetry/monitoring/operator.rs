//! Panels of the operator dashboard.

use super::panel::{Kind, Panel, quantile};

/// Returns the panels of the operator dashboard.
pub(super) fn panels() -> Vec<Panel> {
    let panel = |title, about, kind, size, query: &str, by| Panel {
        title,
        about,
        kind,
        size,
        queries: vec![(query.to_owned(), by)],
    };
    let lines = |title, about, unit, query: &str, by| panel(title, about, Kind::Lines(unit), (12, 8), query, by);
    let renewed = "baton_lease_renewed_timestamp_seconds";
    let mut panels = vec![
        panel("Replicas", "Replicas of the operator that run.", Kind::Number, (6, 4), "count(baton_build_info)", ""),
        panel("Leaders", "One, or nobody acts.", Kind::Number, (6, 4), "sum(baton_leader)", ""),
        panel(
            "Versions",
            "Replicas of each version.",
            Kind::Number,
            (12, 4),
            "count by (version) (baton_build_info)",
            "{{version}}",
        ),
        panel("Who leads", "The replica that may act.", Kind::Answers, (24, 5), "baton_leader", "{{instance}}"),
        lines(
            "Leadership gained and lost",
            "Should stand still.",
            "short",
            "sum by (instance, to) (baton_leader_transitions_total)",
            "{{instance}}: {{to}}",
        ),
        lines(
            "Age of the Lease's last renewal",
            "Of the leader, at the moment of the scrape; clocks that differ show too.",
            "s",
            &format!("timestamp({renewed}) - {renewed} and baton_leader == 1"),
            "{{instance}}",
        ),
        lines(
            "Time that a renewal takes",
            "99 of 100 took no longer.",
            "s",
            &quantile(0.99, "le, outcome", "rate(baton_lease_renewal_seconds_bucket[$__rate_interval])"),
            "{{outcome}}",
        ),
        lines(
            "Writes to the API server",
            "For each second, without the Lease; none while all is idle.",
            "ops",
            "sum by (kind, outcome) (rate(baton_api_write_seconds_count[$__rate_interval]))",
            "{{kind}}: {{outcome}}",
        ),
    ];
    let own = |metric: &str| format!("{metric} and on (job, instance) baton_build_info");
    panels.extend([
        Panel {
            queries: vec![
                (own("process_resident_memory_bytes"), "{{instance}}"),
                ("baton_memory_limit_bytes > 0".to_owned(), "{{instance}}: limit"),
            ],
            ..lines("Memory", "What each replica uses, and may use.", "bytes", "", "")
        },
        lines(
            "CPU",
            "Cores that each replica uses.",
            "short",
            &own("rate(process_cpu_seconds_total[$__rate_interval])"),
            "{{instance}}",
        ),
        lines("Open files", "Connections to servers are files too.", "short", &own("process_open_fds"), "{{instance}}"),
        lines("Traces lost", "Of recoveries; nobody took them.", "short", "baton_traces_lost_total", "{{instance}}"),
    ]);
    panels
}
