//! The essential alerts: a small set for the states in which writes stop or data is at risk.

use super::{Alert, hold, of_the_operator};
use crate::core::diagnose::analysis::{Code, Severity};

/// The alerts that the set shares with the full one.
pub(super) const KEPT: [&str; 12] = [
    "BatonAbsent",
    "BatonNoLeader",
    "BatonShardWithoutLeader",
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

/// The analyses below `Critical` with which some transactions exist on only one server, or soon will.
const RISKS: [Code; 8] = [
    Code::AllPrimaryReplicasNotReplicating,
    Code::AllPrimaryReplicasNotReplicatingOrDead,
    Code::AllCoPrimaryReplicasNotReplicating,
    Code::PrimarySingleReplicaNotReplicating,
    Code::PrimarySingleReplicaDead,
    Code::DiskFull,
    Code::ReplicaWritable,
    Code::ErrantTransactions,
];

/// Matches a cluster that has lost its lossless semi-sync. One that never had it is asynchronous by choice.
const NO_LONGER_DURABLE: &str = concat!(
    r#"max by (cluster) (baton_cluster_condition{type="Durable"}) == 0 "#,
    r#"and max by (cluster) (max_over_time(baton_cluster_condition{type="Durable"}[1d])) == 1"#
);

/// Returns the two alerts that summarize the analyses, each with its expression.
pub(super) fn summaries() -> [(Alert, String); 2] {
    let advice = "Run kubectl baton status for this cluster. It names the servers and what to do.";
    let alert = |name, severity, about| Alert { name, severity, hold: hold(severity), expr: "", about, advice };
    let is_critical = |code: &&Code| code.row().severity == Severity::Critical && !of_the_operator(**code);
    [
        (
            alert(
                "BatonCriticalProblem",
                Severity::Critical,
                "Writes have stopped or are unsafe ({{ $labels.code }}).",
            ),
            any_of(Code::ALL.iter().filter(is_critical)),
        ),
        (
            alert("BatonDataAtRisk", Severity::Major, "Some transactions may exist on only one server."),
            format!("{} or ({NO_LONGER_DURABLE})", any_of(RISKS.iter())),
        ),
    ]
}

fn any_of<'a>(codes: impl Iterator<Item = &'a Code>) -> String {
    let names = Vec::from_iter(codes.map(|code| code.row().name)).join("|");
    format!("max by (cluster, code) (baton_analysis{{code=~\"{names}\"}}) > 0")
}

#[cfg(test)]
mod tests {
    use super::{super::Rules, *};

    #[test]
    fn every_kept_alert_exists() {
        assert_eq!(Rules::essential("docs").groups[0].rules.len(), KEPT.len() + summaries().len());
    }
}
