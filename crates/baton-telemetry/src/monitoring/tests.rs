//! Tests that alerts and dashboards query only existing metrics, and that they cover all metrics and analysis codes.

use std::collections::{BTreeMap, BTreeSet};

use baton_core::{
    diagnose::analysis::Code,
    model::{
        id::{ClusterKey, Epoch},
        observation::FailureKind,
    },
};
use regex::Regex;
use serde_json::Value;

use super::{alerts::Rules, *};
use crate::{
    event::{
        Event,
        backups::{BackupsObserved, RestoreEstimated},
        instances::{InstanceSample, InstanceStep, InstancesObserved, NodeLossPredicted},
        standby::StandbyObserved,
    },
    metrics::{Metrics, WriteOutcome, proxies::ProxyFigures},
};

/// Returns every exported metric with its label names.
fn metrics() -> BTreeMap<String, BTreeSet<String>> {
    let metrics = Metrics::new("1").unwrap();
    let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
    metrics.serving(&cluster);
    metrics.probed(&cluster, 3);
    metrics.probe_failed(&cluster, FailureKind::Silent);
    metrics.analyses(&cluster, ["DeadPrimary"]);
    metrics.condition(&cluster, "Ready", None);
    metrics.cluster(&cluster, 4, Epoch(2));
    metrics.replica_lag(&cluster, Some(7));
    metrics.expected_failover(&cluster, Some(3));
    metrics.leads_cluster(&cluster, true);
    let on_dead_host = |name: &str| {
        let status =
            serde_json::json!({ "servers": [{ "address": "db:3306", "role": "Replica", "state": "Unreachable" }] });
        let object =
            serde_json::from_value(serde_json::json!({ "metadata": {}, "spec": {}, "status": status })).unwrap();
        (ClusterKey { name: name.to_owned(), ..cluster.clone() }, std::sync::Arc::new(object))
    };
    metrics.export_health(tokio::sync::watch::channel(["shop", "pay"].map(on_dead_host).into()).1).unwrap();
    metrics.leading(true);
    metrics.lease_renewal(WriteOutcome::Applied, 3, 4);
    metrics.api_write("MysqlCluster", WriteOutcome::Applied, 3);
    let sample = InstanceSample { name: "shop-1".to_owned(), volume: Some(<_>::default()), clone_percent: Some(5) };
    let observed = InstancesObserved {
        cluster: &cluster,
        desired: 3,
        ready: 2,
        updated: 1,
        stopped: false,
        problem: Some("CloneFailed"),
        retained_claims: 0,
        certificate_expiry_s: Some(9),
        instances: &[sample],
    };
    observed.emit(&metrics);
    NodeLossPredicted { cluster: &cluster, crowded: &[("node", 1)] }.emit(&metrics);
    let (backup_problem, archive_problem) = (Some("NoBackup"), Some("Gap"));
    BackupsObserved { cluster: &cluster, backup_problem, archive_problem, newest_backup_s: Some(9), lag_s: Some(1) }
        .emit(&metrics);
    RestoreEstimated { cluster: &cluster, expected_s: Some(9), limit_s: Some(60) }.emit(&metrics);
    let side = baton_core::standby::side::Side::first("shop", &<_>::default(), true, false);
    let (side, problem) = (Some(&side), Some("Lagging"));
    StandbyObserved { cluster: &cluster, side, problem, lag_s: Some(9), missing: Some(3) }.emit(&metrics);
    InstanceStep { cluster: &cluster, instance: "shop-1", reason: "Cloning", note: "" }.emit(&metrics);
    let (unmovable, closed) = ([("UserLock", 1)].into(), [("NoPrimary", 1)].into());
    metrics.proxies.count(&cluster, &ProxyFigures { unmovable, closed, ..ProxyFigures::default() });
    metrics.proxies.set_problem(&cluster, Some("ProxyNotApplied"));
    let (sample, label) = (Regex::new(r"^(\w+)(?:\{(.*)\})? ").unwrap(), Regex::new(r#"(\w+)=""#).unwrap());
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for line in metrics.text().unwrap().lines().filter(|line| !line.starts_with('#')) {
        let sample = sample.captures(line).unwrap();
        let labels = sample.get(2).map_or("", |labels| labels.as_str());
        found.entry(sample[1].to_owned()).or_default().extend(label.captures_iter(labels).map(|it| it[1].to_owned()));
    }
    found
}

/// Collects every string under a key `expr`, recursively.
fn expressions(value: &Value, into: &mut Vec<String>) {
    match value {
        Value::Object(object) => {
            into.extend(object.get("expr").and_then(Value::as_str).map(str::to_owned));
            object.values().for_each(|value| expressions(value, into));
        }
        Value::Array(items) => items.iter().for_each(|value| expressions(value, into)),
        _ => {}
    }
}

fn of_dashboards() -> Vec<String> {
    let mut found = Vec::new();
    super::testing::dashboards().iter().for_each(|(_, dashboard)| expressions(dashboard, &mut found));
    found
}

/// Returns the metrics that `expr` refers to, each with the labels in its selector.
fn queried(expr: &str) -> Vec<(String, Vec<String>)> {
    let (series, label) =
        (Regex::new(r"\b((?:baton|process)_\w+)(?:\{([^}]*)\})?").unwrap(), Regex::new(r"(\w+)!?=").unwrap());
    let labels = |text: &str| label.captures_iter(text).map(|found| found[1].to_owned()).collect();
    let found = series.captures_iter(expr);
    found.map(|found| (found[1].to_owned(), labels(found.get(2).map_or("", |labels| labels.as_str())))).collect()
}

#[test]
fn alerts_and_panels_query_only_existing_metrics() {
    let exported = metrics();
    let groups = Rules::new(RUNBOOKS).groups.into_iter().chain(Rules::essential(RUNBOOKS).groups);
    let alerts = groups.flat_map(|group| group.rules).map(|rule| rule.expr);
    let expressions: Vec<_> = alerts.chain(of_dashboards()).collect();
    assert!(expressions.len() > 100, "{}", expressions.len());
    for expr in expressions {
        let queried = queried(&expr);
        assert!(!queried.is_empty(), "{expr}");
        for (name, labels) in queried {
            let has = exported.get(&name).unwrap_or_else(|| panic!("unknown metric {name}: {expr}"));
            assert!(labels.iter().all(|label| has.contains(label)), "{name} has {has:?}: {expr}");
        }
    }
}

#[test]
fn every_metric_is_on_a_dashboard() {
    let shown: BTreeSet<_> = of_dashboards().iter().flat_map(|expr| queried(expr)).map(|(name, _)| name).collect();
    let family = |name: &str| {
        ["_bucket", "_count", "_sum"].iter().find_map(|end| name.strip_suffix(end)).unwrap_or(name).to_owned()
    };
    let shown: BTreeSet<_> = shown.iter().map(|name| family(name)).collect();
    let exported = metrics().into_keys().filter(|name| name.starts_with("baton_")).map(|name| family(&name));
    assert_eq!(exported.filter(|name| !shown.contains(name)).collect::<BTreeSet<_>>(), BTreeSet::new());
}

#[test]
fn every_analysis_has_an_alert_and_its_text_on_both_dashboards() {
    let alerts: Vec<_> =
        Rules::new("https://example.org/baton/").groups.into_iter().flat_map(|group| group.rules).collect();
    let names: BTreeSet<_> = alerts.iter().map(|rule| &rule.alert).collect();
    assert_eq!(names.len(), alerts.len(), "duplicate alert name");
    let all = super::testing::dashboards();
    for code in Code::ALL {
        let row = code.row();
        let alert = alerts.iter().find(|rule| rule.alert == format!("Baton{}", row.name)).unwrap();
        let alert = serde_json::to_value(alert).unwrap();
        let annotations = &alert["annotations"];
        assert!(annotations["summary"].as_str().unwrap().ends_with(row.about), "{annotations}");
        assert_eq!(annotations["description"], row.advice);
        let page = format!("https://example.org/baton/analyses.md#{}", row.name.to_lowercase());
        assert_eq!(annotations["runbook_url"], page);
        for name in ["baton-clusters", "baton-cluster"] {
            let dashboard = &all.iter().find(|(found, _)| *found == name).unwrap().1;
            let panel = dashboard["panels"].as_array().unwrap().iter().find(|panel| panel["title"] == "Problems");
            let columns = panel.unwrap()["fieldConfig"]["overrides"].as_array().unwrap();
            let mapping = |index: usize| &columns[index]["properties"][0]["value"][0]["options"][row.name];
            assert_eq!((&mapping(1)["text"], &mapping(2)["text"]), (&row.about.into(), &row.advice.into()), "{name}");
        }
    }
}

#[test]
fn panels_fit_the_grid_and_do_not_overlap() {
    for (name, dashboard) in super::testing::dashboards() {
        let mut taken = BTreeSet::new();
        for panel in dashboard["panels"].as_array().unwrap() {
            let [x, y, wide, high] = ["x", "y", "w", "h"].map(|key| panel["gridPos"][key].as_u64().unwrap());
            assert!(x + wide <= 24, "{name}: {}", panel["title"]);
            for place in (x..x + wide).flat_map(|x| (y..y + high).map(move |y| (x, y))) {
                assert!(taken.insert(place), "{name}: {} overlaps another panel", panel["title"]);
            }
        }
    }
}
