//! Results of the failover benchmark, saved as JSON and printed as table rows.

use anyhow::Context;
use baton::testing::{history::Errors, hook_jobs, statistics::Sample, trial::Report};
use serde::Serialize;
use serde_json::Value;

/// Measurements of one failover or switchover.
#[derive(Debug, Serialize)]
pub(super) struct Run {
    pub(super) report: Report,
    /// Time from the old primary's first response after its restart until it replicates.
    pub(super) rejoined_ms: Option<f64>,
    /// Time from the end of the failed step until the old primary is writable again, according to the record.
    pub(super) rolled_back_ms: Option<f64>,
    /// `status.timings` of the record, in milliseconds since the operator saw the first sign of the failure.
    pub(super) timings: Value,
    /// `status.steps` of the record.
    pub(super) steps: Value,
    pub(super) phase: String,
    /// Milliseconds from each event until its hook Job was created.
    pub(super) hook_jobs_ms: Vec<(&'static str, f64)>,
}

/// All runs of one case.
#[derive(Debug, Serialize)]
pub(super) struct Case {
    pub(super) name: String,
    gap_ms: Sample,
    after_fault_ms: Sample,
    /// Time from the failover decision until the new primary is writable, according to the record.
    control_ms: Option<Sample>,
    /// Time from the old primary's return until it replicates, for runs in which it had no errant transactions.
    rejoined_ms: Option<Sample>,
    rolled_back_ms: Option<Sample>,
    acknowledged: u64,
    lost: usize,
    unexpected: usize,
    /// Number of runs in which the server that confirmed writes did not change exactly once (or, after a rollback,
    /// changed at all).
    restless: usize,
    failed: Vec<String>,
    runs: Vec<Run>,
}

pub(super) fn summarize(name: String, runs: Vec<Run>, failed: Vec<String>) -> anyhow::Result<Case> {
    let sample = |value: fn(&Run) -> Option<f64>| Sample::of(runs.iter().filter_map(value));
    let control = |run: &Run| {
        let at = |phase: &str| run.timings.get(phase).and_then(Value::as_f64);
        Some(at("writable")? - at("detected")?)
    };
    let verdicts = || runs.iter().map(|run| &run.report.verdict);
    let restless = |run: &&Run| run.report.changes != usize::from(run.rolled_back_ms.is_none());
    let why = || format!("no run of {name} gave a result; the first failed: {}", failed.first().map_or("", |e| e));
    Ok(Case {
        gap_ms: sample(|run| Some(run.report.gap.gap_ms)).with_context(why)?,
        after_fault_ms: sample(|run| Some(run.report.after_fault_ms)).with_context(why)?,
        control_ms: sample(control),
        rejoined_ms: sample(|run| run.rejoined_ms),
        rolled_back_ms: sample(|run| run.rolled_back_ms),
        acknowledged: verdicts().map(|verdict| verdict.acknowledged).sum(),
        lost: verdicts().map(|verdict| verdict.lost.len()).sum(),
        unexpected: verdicts().map(|verdict| verdict.unexpected.len()).sum(),
        restless: runs.iter().filter(restless).count(),
        name,
        failed,
        runs,
    })
}

/// Table columns: a heading and a function that formats the cell for a case.
type Columns = [(&'static str, fn(&Case) -> String)];

const COLUMNS: &Columns = &[
    ("case", |case| case.name.clone()),
    ("runs", |case| case.runs.len().to_string()),
    ("gap ms median (min, p99, max)", |case| full(case.gap_ms)),
    ("first sign to writable ms", |case| {
        let writable = Sample::of(case.runs.iter().filter_map(|run| at(run, "writable")));
        writable.map_or("-".to_owned(), |sample| format!("{:.0}", sample.median))
    }),
    ("routed after that ms median (p99)", |case| {
        let routed = case.runs.iter().filter_map(|run| Some(at(run, "routed")? - at(run, "writable")?));
        Sample::of(routed).map_or("-".to_owned(), brief)
    }),
    ("control path ms median (p99)", |case| case.control_ms.map_or("-".to_owned(), brief)),
    ("replica again ms median (p99), runs", |case| {
        case.rejoined_ms.map_or("-".to_owned(), |sample| format!("{}, {}", brief(sample), sample.count))
    }),
    ("rolled back ms median (min, p99, max)", |case| case.rolled_back_ms.map_or("-".to_owned(), full)),
    ("rejected writes in the gap, outside it", |case| errors(case, |errors| (errors.refused, errors.refused_else))),
    ("writes without a response in the gap, outside it", |case| {
        errors(case, |errors| (errors.unknown, errors.unknown_else))
    }),
    ("rows confirmed", |case| case.acknowledged.to_string()),
    ("lost", |case| case.lost.to_string()),
    ("failed", |case| (case.failed.len() + case.restless).to_string()),
];

fn at(run: &Run, phase: &str) -> Option<f64> {
    run.timings.get(phase).and_then(Value::as_f64)
}

fn brief(sample: Sample) -> String {
    format!("{:.0} ({:.0})", sample.median, sample.p99)
}

fn full(Sample { min, median, p99, max, .. }: Sample) -> String {
    format!("{median:.0} ({min:.0}, {p99:.0}, {max:.0})")
}

fn errors(case: &Case, count: fn(&Errors) -> (u64, u64)) -> String {
    let (within, besides): (Vec<_>, Vec<_>) = case.runs.iter().map(|run| count(&run.report.errors)).unzip();
    format!("{}, {}", within.iter().sum::<u64>(), besides.iter().sum::<u64>())
}

pub(super) fn print_table(cases: &[Case]) {
    let line = |cells: Vec<String>| println!("| {} |", cells.join(" | "));
    line(COLUMNS.iter().map(|(name, _)| (*name).to_owned()).collect());
    line(vec!["---".to_owned(); COLUMNS.len()]);
    for case in cases {
        let hook_jobs_ms: Vec<_> = case.runs.iter().flat_map(|run| run.hook_jobs_ms.clone()).collect();
        hook_jobs::told(&hook_jobs_ms).iter().for_each(|line| eprintln!("{line}"));
        line(COLUMNS.iter().map(|(_, cell)| cell(case)).collect());
    }
}
