//! Tests installation, upgrade and removal. CRDs must be upgraded with the chart, uninstalling must keep the user's
//! objects, and the plain manifests must work too.

use std::{path::Path, time::Duration};

use baton::testing::{folder::Folder, wait::until_within};
use serde_json::{Value, json};

use super::environment::{
    NAMESPACE, Node, RELEASE, chart, cluster, get, install, keep_records, kubectl, operators, run,
};

const CRD: &str = "mysqlclusters.mysql.baton.dev";

/// Simulates an earlier chart version by copying the chart and replacing the CRD's short name `myc`.
fn earlier_chart(folder: &Path) -> String {
    let earlier = folder.join("baton");
    baton::testing::process::run("cp", &["-r", &chart(), &earlier.to_string_lossy()]).unwrap();
    let file = earlier.join(format!("templates/crds/{CRD}.yaml"));
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains("- myc\n"), "the CRD lacks the short name myc");
    std::fs::write(&file, text.replacen("- myc\n", "- oldmyc\n", 1)).unwrap();
    earlier.to_string_lossy().into_owned()
}

async fn short_names() -> Value {
    get(&["crd", CRD]).await["spec"]["names"]["shortNames"].clone()
}

/// Returns the values that an upgrade must not change: the MysqlCluster's UID, primary and epoch.
async fn identity() -> [Value; 3] {
    let cluster = cluster().await;
    [cluster["metadata"]["uid"].clone(), cluster["status"]["primary"].clone(), cluster["status"]["epoch"].clone()]
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_updates_crds_and_settings_without_a_failover() {
    let node = Node::take().await;
    let before = identity().await;
    let folder = Folder::new().unwrap();
    install(&earlier_chart(folder.path()), &[]).await;
    assert_eq!(short_names().await, json!(["oldmyc"]));

    // Restricting the operator to one namespace replaces its ClusterRole with Roles.
    let values = [format!("namespaces={{{NAMESPACE}}}"), "lease.tier=Standard".into(), "log.format=text".into()];
    install(&chart(), &values.each_ref().map(String::as_str)).await;
    assert_eq!(short_names().await, json!(["myc"]));
    let taken = || async {
        let lease = get(&["lease", RELEASE]).await;
        let seconds = lease["spec"]["leaseDurationSeconds"].as_u64();
        if seconds == Some(6) { Ok(()) } else { Err(lease["spec"].to_string()) }
    };
    until_within("the Lease of the new tier", Duration::from_secs(120), taken).await;
    node.healthy().await;
    assert_eq!(identity().await, before);
    for pod in operators().await {
        let log = kubectl(&["logs", &pod]).await;
        assert!(!log.contains("forbidden"), "the Roles grant {pod} too few permissions: {log}");
        assert!(!log.trim_start().starts_with('{'), "expected logs in text format: {log}");
    }
    install(&chart(), &["namespaces=null", "lease.tier=Fast", "log.format=json"]).await;
    node.healthy().await;
}

/// Returns `manifests/baton.yaml` with the image tag that is loaded on this node.
fn plain_manifests() -> String {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/manifests/baton.yaml");
    let text = std::fs::read_to_string(file).unwrap();
    let image = format!("localhost/baton:{}", env!("CARGO_PKG_VERSION"));
    assert!(text.contains(&image), "{image} is not in {file}");
    text.replace(&image, "localhost/baton:dev")
}

#[tokio::test(flavor = "multi_thread")]
async fn uninstall_keeps_user_objects_and_plain_manifests_take_over() {
    let node = Node::take().await;
    let before = identity().await;
    run("helm", &["uninstall", RELEASE, "--namespace", NAMESPACE, "--wait", "--timeout", "120s"], "").await;
    assert!(get(&["deployments"]).await["items"].as_array().unwrap().is_empty());
    assert_eq!(identity().await, before, "uninstalling must keep the MysqlCluster and its CRD");
    let slice = get(&["endpointslice", "shop-primary-baton"]).await;
    let endpoint = format!("{}:3306", slice["endpoints"][0]["addresses"][0].as_str().unwrap());
    assert_eq!(endpoint, before[1], "the Service must still point to the primary");

    run("kubectl", &["apply", "--server-side", "-f", "-"], &plain_manifests()).await;
    run("kubectl", &["--namespace", "baton", "rollout", "status", "deployment/baton", "--timeout=120s"], "").await;
    keep_records(8).await;
    node.healthy().await;
    run("kubectl", &["delete", "namespace", "baton", "--timeout=120s"], "").await;
    let made = "app.kubernetes.io/managed-by=kubectl,app.kubernetes.io/name=baton";
    let policies = "validatingadmissionpolicies,validatingadmissionpolicybindings";
    for kinds in ["clusterroles,clusterrolebindings", policies] {
        run("kubectl", &["delete", kinds, "--selector", made], "").await;
    }

    install(&chart(), &[]).await;
    for kind in ["mysqlclusters", "mysqlfailovers", "mysqlfleets", "mysqlswitchovers"] {
        give_back(&format!("{kind}.mysql.baton.dev")).await;
    }
    node.healthy().await;
    assert_eq!(identity().await, before);
}

/// Releases kubectl's field ownership of a CRD that Helm manages again. Otherwise a later upgrade would conflict.
/// Outside this test, `helm upgrade --force-conflicts` resolves that conflict.
async fn give_back(crd: &str) {
    let nothing = json!({ "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": crd } });
    run("kubectl", &["apply", "--server-side", "-f", "-"], &nothing.to_string()).await;
}
