//! Collects the results, and prints them as one Markdown table.

use std::{collections::BTreeMap, fmt};

use baton_testing::statistics::Sample;

use super::{
    manager::Manager,
    scenario::{SCENARIOS, Scenario},
};

/// The result of one failover.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Run {
    /// Write gap of the clients that know all servers.
    pub(crate) direct_ms: f64,
    /// Write gap of the clients of the Service.
    pub(crate) service_ms: Option<f64>,
    /// Confirmed rows of the direct clients that the new primary lacks.
    pub(crate) lost: usize,
}

/// The values of one case, by the name of the program.
pub(crate) type Values = BTreeMap<&'static str, f64>;

#[derive(Debug, Default)]
pub(crate) struct Table {
    /// Runs by scenario and program.
    failovers: BTreeMap<(&'static str, &'static str), Vec<Run>>,
    /// The other rows, each with its label and its unit.
    others: Vec<(String, &'static str, Values)>,
    /// The rows of the table of proxies.
    proxies: Vec<String>,
}

impl Table {
    pub(crate) fn add_failover(&mut self, scenario: &Scenario, manager: &Manager, run: Run) {
        self.failovers.entry((scenario.name, manager.name())).or_default().push(run);
    }

    pub(crate) fn add(&mut self, label: String, unit: &'static str, values: Values) {
        self.others.push((label, unit, values));
    }

    /// Adds a row with the results of Baton's proxy, HAProxy and MySQL Router.
    pub(crate) fn add_proxy_row(&mut self, label: &str, cells: &[String; 3]) {
        self.proxies.push(format!("| {label} | {} |", cells.join(" | ")));
    }

    fn median(&self, key: (&'static str, &'static str), value: fn(&Run) -> Option<f64>) -> Option<f64> {
        Some(Sample::of(self.failovers.get(&key)?.iter().filter_map(value))?.median)
    }

    fn failover_row(&self, scenario: &Scenario) -> Option<String> {
        let direct = |case, program| self.median((case, program), |run| Some(run.direct_ms));
        let own = direct(scenario.name, "Baton")?;
        let service = self.median((scenario.name, "Baton"), |run| run.service_ms);
        let service = service.map(|ms| format!("{ms:.0} ms")).unwrap_or_default();
        let lost: usize = self.failovers.get(&(scenario.name, "Baton"))?.iter().map(|run| run.lost).sum();
        let orchestrator = compared(scenario.like.and_then(|case| direct(case, "orchestrator")), own, "ms");
        let baseline = compared(direct(scenario.name, "baseline"), own, "ms");
        Some(format!("| {} | {own:.0} ms | {service} | {lost} | {orchestrator} | {baseline} |", scenario.label))
    }
}

/// Formats the value of another program, with its ratio to Baton's.
fn compared(other: Option<f64>, own: f64, unit: &str) -> String {
    let ratio = |other: f64| if own > 0.0 { format!(" ({:.1}×)", other / own) } else { String::new() };
    other.map(|other| format!("{other:.0} {unit}{}", ratio(other))).unwrap_or_default()
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| Case | Baton | Through the Service | Rows lost | orchestrator | Baseline |")?;
        writeln!(f, "| --- | --- | --- | --- | --- | --- |")?;
        SCENARIOS.iter().filter_map(|scenario| self.failover_row(scenario)).try_for_each(|row| writeln!(f, "{row}"))?;
        for (label, unit, values) in &self.others {
            let Some(own) = values.get("Baton").copied() else { continue };
            let [orchestrator, baseline] =
                ["orchestrator", "baseline"].map(|name| compared(values.get(name).copied(), own, unit));
            writeln!(f, "| {label} | {own:.0} {unit} | | | {orchestrator} | {baseline} |")?;
        }
        if !self.proxies.is_empty() {
            writeln!(f, "\n| Case | Baton's proxy | HAProxy | MySQL Router |\n| --- | --- | --- | --- |")?;
        }
        self.proxies.iter().try_for_each(|row| writeln!(f, "{row}"))
    }
}
