//! Checks that the generated files in the repository match the code: `crds/` and their reference pages, the chart's CRD
//! templates, alerts and dashboards, the OLM bundle and the OpenAPI description. Also checks the runbooks for analyses
//! and alerts against the code.
//!
//! `BATON_BLESS=1 cargo test --features testing --test offline golden::` rewrites the generated files.

mod crd_files;
mod olm;
mod reference;

use std::{fs, path::Path};

use baton::{
    core::{
        diagnose::analysis::{Act, Code},
        rules::Rule,
    },
    http::openapi,
    telemetry::monitoring::{
        self,
        alerts::{CLUSTERS, OPERATOR},
    },
};

/// Returns the path and content of every generated file.
fn generated() -> Vec<(String, String)> {
    let api = ("docs/orchestrator-api.yaml".to_owned(), openapi::render().unwrap());
    let made = monitoring_files().into_iter().chain(reference::pages()).chain(olm::files());
    crd_files::files().into_iter().chain(made).chain([api]).collect()
}

/// Returns the path and content of the chart's alert files and dashboards.
fn monitoring_files() -> Vec<(String, String)> {
    let mut files = vec![
        ("alerts.yaml".to_owned(), monitoring::rules(monitoring::RUNBOOKS).unwrap()),
        ("alerts-essential.yaml".to_owned(), monitoring::essential_rules(monitoring::RUNBOOKS).unwrap()),
    ];
    for (name, dashboard) in monitoring::testing::dashboards() {
        files.push((format!("dashboards/{name}.json"), format!("{dashboard:#}\n")));
    }
    files.into_iter().map(|(name, text)| (format!("charts/baton/files/{name}"), text)).collect()
}

fn page(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

#[test]
fn generated_resources_are_current() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let bless = std::env::var_os("BATON_BLESS").is_some();
    for (name, text) in generated() {
        let path = root.join(&name);
        if bless {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, &text).unwrap();
        }
        let found = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(
            found == text,
            "{name} is out of date; run BATON_BLESS=1 cargo test --features testing --test offline golden::"
        );
    }
    assert_eq!(strays(root), Vec::<String>::new(), "not generated");
}

/// Returns the files in the directories for generated files that this version does not generate.
fn strays(root: &Path) -> Vec<String> {
    let generated: Vec<_> = generated().into_iter().map(|(path, _)| root.join(path)).collect();
    let folders = [
        "crds",
        "charts/baton/templates/crds",
        "charts/baton/files/dashboards",
        "docs/api",
        "manifests/olm/manifests",
        "manifests/olm/metadata",
    ];
    let entries = folders.iter().flat_map(|folder| fs::read_dir(root.join(folder)).unwrap());
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| !generated.contains(path)).map(|path| path.display().to_string()).collect()
}

/// Returns the part of an analysis's runbook entry that is derived from the code.
fn entry(code: Code) -> String {
    let row = code.row();
    let act = match row.act {
        Act::Failover => "Baton fails over",
        Act::RestartReceivers => "Baton restarts the replicas' receiver threads",
        Act::Repair => "Baton repairs it if allowed",
        Act::Nothing => "reported",
    };
    let theirs = row.orchestrator.map_or("none".to_owned(), |name| format!("`{name}`"));
    format!("## {}\n\n{}\n\n*{:?}; {act}; orchestrator: {theirs}.*\n\n", row.name, row.about, row.severity)
}

/// Checks whether a runbook entry contains commands, or links to another entry of `page` that does.
fn commands(page: &str, entry: &str) -> bool {
    let others = entry.split("](#").skip(1).filter_map(|rest| rest.split(')').next());
    let has = |anchor: &str| {
        let of = |entry: &&str| entry.split('\n').next().unwrap().to_lowercase() == anchor;
        let other = page.split("\n## ").find(of).unwrap_or_else(|| panic!("no entry {anchor}"));
        other.contains("\n```")
    };
    // Use `count` rather than `any`, so that `has` checks every link and panics on a broken one.
    others.filter(|anchor| has(anchor)).count() > 0 || entry.contains("\n```")
}

#[test]
fn every_analysis_has_its_runbook_in_the_order_of_urgency() {
    let page = page("docs/analyses.md");
    let mut rest = page.as_str();
    for code in Code::ALL {
        let entry = entry(*code);
        let (_, after) = rest.split_once(&entry).unwrap_or_else(|| panic!("docs/analyses.md lacks, here:\n{entry}"));
        let runbook = after.split("\n## ").next().unwrap();
        for part in ["**Users see**: ", "\n**Baton**: ", &format!("\n**You**: {}", code.row().advice)] {
            assert!(runbook.contains(part), "{} lacks {part}", code.name());
        }
        assert!(commands(&page, runbook), "{}: the runbook has no command", code.name());
        rest = after;
    }
    assert_eq!(page.matches("\n## ").count(), Code::ALL.len(), "the page has an entry for an unknown code");
}

#[test]
fn every_other_alert_has_its_runbook() {
    let page = page("docs/alerts.md");
    for alert in OPERATOR.iter().chain(CLUSTERS) {
        let severity = monitoring::alerts::label(alert.severity);
        let entry = format!("\n## {}\n\n{}\n\n*{severity}", alert.name, alert.about);
        let (_, after) = page.split_once(&entry).unwrap_or_else(|| panic!("docs/alerts.md lacks:{entry}"));
        let runbook = after.split("\n## ").next().unwrap();
        assert!(runbook.contains(&format!("\n**You**: {}", alert.advice)), "{}: {}", alert.name, alert.advice);
        assert!(commands(&page, runbook), "{}: the runbook has no command", alert.name);
    }
    assert_eq!(
        page.matches("\n## Baton").count(),
        OPERATOR.len() + CLUSTERS.len(),
        "the page has an entry for an unknown alert"
    );
}

#[test]
fn every_safety_rule_is_documented_with_a_test_that_detects_its_removal() {
    let page = page("docs/safety-rules.md");
    let rows: Vec<_> = page.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| rule")).collect();
    let rows: Vec<_> = rows.into_iter().filter(|line| !line.starts_with("| ---")).collect();
    assert_eq!(rows.len(), Rule::ALL.len(), "run make mutations");
    for (row, rule) in rows.iter().zip(Rule::ALL) {
        let (name, number, place, about) = (rule.name(), rule.number(), rule.place(), rule.about());
        let told = row.strip_prefix(&format!("| {name} | {number} | `{place}` | {about} | "));
        assert!(told.is_some_and(|told| !told.starts_with("nothing |")), "{name}: run make mutations: {row}");
    }
}
