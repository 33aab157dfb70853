//! Compares Baton's analyses with a scenario's expectations, and prints both if they differ.

use baton_core::{
    diagnose::analysis::{Act, Analysis, Evidence, analyse},
    model::{id::Epoch, policy::Policy, snapshot::Snapshot},
};
use baton_engine::{decide::Next, facts::History, what_if::decide_without_requests};

use crate::{
    notation::{Line, Scenario},
    world,
};

/// Returns the analysis codes that a scenario expects.
pub(crate) fn codes(scenario: &Scenario) -> Vec<String> {
    let lines = scenario.lines("expect").iter().filter(|line| !line.nested && line.text != "nothing");
    lines.map(|line| line.text.split_whitespace().next().unwrap().to_owned()).collect()
}

/// Runs the scenario and checks all of its expectations.
pub(crate) fn check(scenario: &Scenario) -> Result<(), String> {
    assert!(!scenario.lines("expect").is_empty(), "{}: the expect section is missing", scenario.title);
    let (snapshot, policy) = world::play(scenario);
    analyses(scenario, &analyse(&snapshot, &policy))?;
    failover(scenario, snapshot, &policy)
}

/// Checks the `failover` section: whether a failover starts, the reason if it does not, and the verdict on each
/// candidate.
fn failover(scenario: &Scenario, snapshot: Snapshot, policy: &Policy) -> Result<(), String> {
    let [wanted, reasons @ ..] = scenario.lines("failover") else { return Ok(()) };
    let (_, decision) = decide_without_requests(policy, &History::default(), (Epoch(1), None), snapshot);
    let readiness = decision.view.readiness;
    let found = match decision.next {
        Next::Failover(_) => "begins".to_owned(),
        _ => format!("refused {}", readiness.reason.name()),
    };
    let candidates = readiness.candidates.iter().map(|one| format!("{}: {}", one.server.host(), one.reason));
    let candidates: Vec<_> = candidates.collect();
    if words(&wanted.text) == found && reasons.iter().all(|line| candidates.contains(&line.text)) {
        return Ok(());
    }
    Err(format!("{}\n  the failover: {found}\n    {}", scenario.title, candidates.join("\n    ")))
}

/// Checks the `expect` section. Codes, servers and actions must match in order, and the evidence must contain the
/// expected text.
fn analyses(scenario: &Scenario, found: &[Analysis]) -> Result<(), String> {
    let lines = scenario.lines("expect");
    let wanted: Vec<&Line> = lines.iter().filter(|line| !line.nested && line.text != "nothing").collect();
    let heads: Vec<_> = found.iter().map(head).collect();
    let same = wanted.len() == heads.len() && wanted.iter().zip(&heads).all(|(want, have)| words(&want.text) == *have);
    if !same {
        return Err(difference(scenario, &wanted, found));
    }
    if let Some(bare) = found.iter().find(|analysis| analysis.evidence.is_empty()) {
        return Err(format!("{}: {} has no evidence", scenario.title, head(bare)));
    }
    let mut index = 0_usize;
    for line in lines.iter().filter(|line| line.text != "nothing") {
        if !line.nested {
            index += 1;
            continue;
        }
        let (server, words) = line.text.split_once(": ").unwrap_or_else(|| panic!("no evidence: {}", line.text));
        let shows = |seen: &Evidence| seen.server.host() == server && seen.saw.contains(words);
        if !found[index - 1].evidence.iter().any(shows) {
            return Err(difference(scenario, &wanted, found) + &format!("\n  missing evidence: {}", line.text));
        }
    }
    Ok(())
}

fn words(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn head(analysis: &Analysis) -> String {
    let act = match analysis.act {
        Act::Failover => "failover",
        Act::RestartReceivers => "restart-receivers",
        Act::Repair => "repair",
        Act::Nothing => "none",
    };
    let skipped = if analysis.skipped { " skipped" } else { "" };
    format!("{} {} {act}{skipped}", analysis.code.name(), analysis.server.host())
}

fn evidence(analysis: &Analysis) -> Vec<String> {
    analysis.evidence.iter().map(|seen| format!("{}: {}", seen.server.host(), seen.saw)).collect()
}

fn difference(scenario: &Scenario, wanted: &[&Line], found: &[Analysis]) -> String {
    let wanted: Vec<_> = wanted.iter().map(|line| format!("    {}", words(&line.text))).collect();
    let found = found.iter().map(|analysis| {
        let evidence: Vec<_> = evidence(analysis).iter().map(|saw| format!("\n      {saw}")).collect();
        format!("    {}{}", head(analysis), evidence.concat())
    });
    let found: Vec<_> = found.collect();
    format!("{}\n  expected:\n{}\n  found:\n{}", scenario.title, wanted.join("\n"), found.join("\n"))
}
