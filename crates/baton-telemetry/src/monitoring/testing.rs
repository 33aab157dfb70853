//! Grafana dashboards for all clusters, for a single cluster and for the operator. A test writes them to the Helm chart.

mod clusters;
mod operator;
mod panel;

use serde_json::{Value, json};

/// Returns each dashboard with its name, which is also the UID in its Grafana URL.
pub fn dashboards() -> Vec<(&'static str, Value)> {
    let cluster = json!({
        "name": "cluster",
        "label": "Cluster",
        "type": "query",
        "datasource": panel::datasource(),
        "query": { "query": "label_values(baton_cluster_servers, mysql_cluster)", "refId": "clusters" },
        "refresh": 2,
        "sort": 1,
    });
    let all = [
        ("baton-clusters", "Baton: all clusters", vec![], clusters::all()),
        ("baton-cluster", "Baton: one cluster", vec![cluster], clusters::one()),
        ("baton-operator", "Baton: the operator", vec![], operator::panels()),
    ];
    all.into_iter().map(|(name, title, more, panels)| (name, dashboard(name, title, more, &panels))).collect()
}

fn dashboard(uid: &str, title: &str, more: Vec<Value>, panels: &[panel::Panel]) -> Value {
    let source = json!({ "name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus" });
    // Selects one Kubernetes cluster, if the data source has several.
    let filter = json!({ "name": "filter", "label": "Filter", "type": "adhoc", "datasource": panel::datasource() });
    let variables: Vec<_> = std::iter::once(source).chain(more).chain([filter]).collect();
    let others = json!({
        "type": "dashboards", "title": "Baton", "tags": ["baton"], "icon": "external link", "tooltip": "",
        "asDropdown": false, "includeVars": true, "keepTime": true, "targetBlank": false,
    });
    json!({
        "uid": uid,
        "title": title,
        "tags": ["baton", "mysql"],
        "schemaVersion": 39,
        "editable": true,
        "refresh": "30s",
        "time": { "from": "now-6h", "to": "now" },
        "templating": { "list": variables },
        "annotations": { "list": [] },
        "links": [others],
        "panels": panel::arrange(panels),
    })
}
