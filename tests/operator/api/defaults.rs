//! Tests that the chart and the CRDs leak nothing by default, and that what an earlier release stored keeps working.

use std::time::Duration;

use baton::testing::{folder::Folder, process::run, topology::eventually};
use serde_json::{Value, json};

/// Renders one template of the chart.
fn render(template: &str, values: &str) -> Result<String, String> {
    let (chart, template) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/charts/baton"), format!("templates/{template}.yaml"));
    run("helm", &["template", "baton", chart, "--show-only", &template, "--set", values]).map_err(|it| it.to_string())
}

#[test]
fn exposed_api_needs_a_certificate_or_a_declaration() {
    for method in ["Token", "Basic,api.usersSecretName=users", "Proxy,api.proxy.from={10.0.0.1}"] {
        let service = |more: &str| render("api", &format!("api.authentication={method}{more}"));
        assert!(service("").unwrap_err().contains("set api.tls.secretName, or api.tls.terminatedElsewhere=true"));
        assert!(service(",api.tls.secretName=tls").unwrap().contains("- name: https\n"));
        assert!(service(",api.tls.terminatedElsewhere=true").unwrap().contains("- name: http\n"));
    }
}

#[test]
fn metrics_are_open_only_to_the_release_namespace_and_monitoring() {
    let peers = |values: &str| {
        let policy: Value = serde_saphyr::from_str(&render("networkpolicy", values).unwrap()).unwrap();
        let rules = policy["spec"]["ingress"].as_array().unwrap();
        rules.iter().find(|rule| rule["ports"][0]["port"] == "metrics").unwrap()["from"].clone()
    };
    let monitoring = json!({ "matchLabels": { "kubernetes.io/metadata.name": "monitoring" } });
    assert_eq!(peers("preset=instances"), json!([{ "podSelector": {} }, { "namespaceSelector": monitoring }]));
    assert_eq!(peers("networkPolicy.metricsFrom[0].ipBlock.cidr=::/0"), json!([{ "ipBlock": { "cidr": "::/0" } }]));
}

#[test]
fn routes_policy_is_installed_unless_routes_are_listed() {
    assert!(render("routes-policy", "preset=existing").unwrap().contains("validationActions: [Deny]"));
    assert!(render("routes-policy", "allowedRoutes.*={*}").unwrap_err().contains("could not find template"));
    assert!(render("deployment", "allowedRoutes.*={*}").unwrap().contains(r#"value: "*=*""#));
}

/// A copy of the CRD of `MysqlCluster` in a group that no other test uses, so that it can be upgraded.
struct Definition {
    group: String,
    folder: Folder,
}

impl Definition {
    fn send(&self, args: &[&str], object: &Value) -> Result<String, String> {
        let file = self.folder.path().join("object.json").to_string_lossy().into_owned();
        std::fs::write(&file, object.to_string()).unwrap();
        run("kubectl", &[args, &["-f", &file]].concat()).map_err(|error| error.to_string())
    }

    fn install(&self, mut spec: Value) {
        // Other tests must not find this copy under the names of the original.
        spec["names"] = json!({ "kind": "StoredCluster", "plural": "storedclusters" });
        spec["group"] = json!(self.group);
        let crd = json!({ "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": { "name": self.resource() }, "spec": spec });
        self.send(&["apply", "--server-side"], &crd).unwrap();
    }

    fn resource(&self) -> String {
        format!("storedclusters.{}", self.group)
    }

    fn create(&self, name: &str, mut spec: Value, dry_run: &str) -> Result<String, String> {
        spec["instances"] = json!({ "image": "mysql:8.4", "storage": { "size": "1Gi" } });
        let object = json!({ "apiVersion": format!("{}/v1alpha1", self.group), "kind": "StoredCluster",
            "metadata": { "name": name, "namespace": "default" }, "spec": spec });
        self.send(&["create", &format!("--dry-run={dry_run}")], &object)
    }

    fn patch(&self, name: &str, patch: &Value, more: &[&str]) -> Result<String, String> {
        let args = ["-n", "default", "patch", &self.resource(), name, "--type=merge", "-p", &patch.to_string()];
        run("kubectl", &[&args, more].concat()).map_err(|error| error.to_string())
    }
}

impl Drop for Definition {
    fn drop(&mut self) {
        drop(run("kubectl", &["delete", "--wait=false", "crd", &self.resource()]));
    }
}

#[tokio::test]
async fn stored_cluster_without_a_key_stays_editable_but_none_can_become_one() {
    const DEADLINE: Duration = Duration::from_secs(120);
    let crd = Definition { group: format!("clear-{}.example", std::process::id()), folder: Folder::new().unwrap() };
    let released = include_str!("../../released/dc66a1c/crds.jsonl").lines();
    let mut released = released.map(|line| serde_json::from_str::<Value>(line).unwrap());
    crd.install(released.find(|spec| spec["names"]["kind"] == "MysqlCluster").unwrap());
    let s3 = json!({ "bucket": "backups", "secretName": "s3" });
    let clear = json!({ "backup": { "s3": s3 }, "failover": { "export": { "s3": s3 } } });
    let created = async || Ok(crd.create("clear", clear.clone(), "none").is_ok());
    eventually("the released definition is served", DEADLINE, created).await.unwrap();
    crd.create("volume", json!({ "backup": { "volume": { "claimName": "backups" } } }), "none").unwrap();
    crd.create("none", json!({}), "none").unwrap();

    crd.install(json!(baton::api::crds::definitions().unwrap()[0].spec));
    let is_refused =
        |result: Result<String, String>| result.is_err_and(|error| error.contains("add one line to spec."));
    let refused = async || Ok(is_refused(crd.create("new", clear.clone(), "server")));
    eventually("the new definition is served", DEADLINE, refused).await.unwrap();
    crd.patch("clear", &json!({ "status": { "epoch": 7 } }), &["--subresource=status"]).unwrap();
    let edit = |name: &str, spec: Value| crd.patch(name, &json!({ "spec": spec }), &[]);
    edit("clear", json!({ "paused": true, "backup": { "retention": { "minBackups": 5 } } })).unwrap();
    edit("clear", json!({ "failover": { "export": { "s3": { "secretName": "rotated" } } } })).unwrap();

    assert!(is_refused(edit("volume", json!({ "backup": { "volume": null, "s3": s3 } }))));
    assert!(is_refused(edit("none", json!({ "backup": clear["backup"] }))));
    assert!(is_refused(edit("none", json!({ "failover": clear["failover"] }))));
    edit("clear", json!({ "backup": { "encryption": { "secretName": "key" } } })).unwrap();
    assert!(is_refused(edit("clear", json!({ "backup": { "encryption": null } }))));
    let mut declared = json!({ "backup": { "encryption": null, "unencrypted": true } });
    assert!(is_refused(edit("clear", declared.clone())), "the export would lose the key of the backups");
    declared["failover"] = json!({ "export": { "unencrypted": true } });
    edit("clear", declared).unwrap();
}
