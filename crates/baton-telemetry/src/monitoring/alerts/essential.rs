//! The essential alerts: a small set that covers every critical or major risk in the health of a cluster.

use baton_core::diagnose::analysis::Severity;

use super::Alert;

/// The alerts that the set shares with the full one.
pub(super) const KEPT: [&str; 13] = [
    "BatonAbsent",
    "BatonNoLeader",
    "BatonShardWithoutLeader",
    "BatonHostDown",
    "BatonClusterNotReady",
    "BatonNotFailoverReady",
    "BatonVolumeNearlyFull",
    "BatonBackupLate",
    "BatonArchiveStalled",
    "BatonRestoreTestFailed",
    "BatonProxyFull",
    "BatonStandbyNotReady",
    "BatonBothSidesWritable",
];

const ADVICE: &str = "Run kubectl baton status for this cluster. It names the servers and what to do.";

/// The alerts that only this set has.
pub(super) const SUMMARIES: [Alert; 3] = [
    Alert {
        name: "BatonCriticalProblem",
        severity: Severity::Critical,
        hold: "1m",
        expr: r#"max by (@id, code) (baton_cluster_health{level="critical",code!=""} @leader)"#,
        about: "Writes have stopped or are unsafe ({{ $labels.code }}).",
        advice: ADVICE,
    },
    Alert {
        name: "BatonDataAtRisk",
        severity: Severity::Major,
        hold: "5m",
        expr: concat!(
            r#"max by (@id, code) (baton_cluster_health{risk="DataAtRisk"} @leader) @quiet "#,
            r#"or max by (@id, code) (baton_cluster_health{risk="Diverging"} @leader)"#
        ),
        about: "Some transactions may exist on only one server.",
        advice: ADVICE,
    },
    Alert {
        name: "BatonClusterDegraded",
        severity: Severity::Major,
        hold: "10m",
        expr: concat!(
            "max by (@id, risk) ",
            r#"(baton_cluster_health{risk=~"NotManaged|CreationBlocked|SpecNotApplied|Degraded"} @leader)"#
        ),
        about: "A server is broken, or Baton cannot apply the spec ({{ $labels.risk }}).",
        advice: ADVICE,
    },
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use baton_client::render::health::{Level, Risk};
    use regex::Regex;

    use super::{super::Rules, *};

    #[test]
    fn every_kept_alert_exists() {
        assert_eq!(Rules::essential("docs").groups[0].rules.len(), KEPT.len() + SUMMARIES.len());
    }

    #[test]
    fn essential_alerts_select_exactly_the_critical_and_major_risks() {
        let (rules, selector) = (Rules::essential("docs"), Regex::new(r#"risk=~?"([^"]+)""#).unwrap());
        let lists = rules.groups[0].rules.iter().flat_map(|rule| selector.captures_iter(&rule.expr));
        let selected: BTreeSet<_> = lists.flat_map(|list| list.get(1).unwrap().as_str().split('|')).collect();
        let urgent = Risk::ALL.iter().filter(|risk| risk.level() <= Level::Major);
        assert_eq!(selected, urgent.map(|risk| risk.name()).collect());
    }
}
