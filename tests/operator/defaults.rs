//! Tests the five defaults that depend on `spec.instances`, as kubectl and GitOps tools see them.

use std::fs;

use baton::testing::{folder::Folder, process::run, topology::free_port};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture};

const OF_SERVERS: [&str; 5] = ["AsFound", "Standard", "Report", "DetectOnly", "Never"];
const OF_INSTANCES: [&str; 5] = ["SemiSync", "Fast", "Enforce", "Automatic", "Clone"];

fn instances() -> Value {
    json!({ "count": 3, "image": "mysql:8.4", "storage": { "size": "1Gi" } })
}

/// Waits until the spec has the values `stored`, and the status has the values `effective`.
async fn shows(fixture: &Fixture, name: &str, stored: Value, effective: [&str; 5]) {
    let in_spec = ["durability/mode", "detection/tier", "detection/replicationSettings", "failover/readOnlyPrimary"];
    let in_status = ["durabilityMode", "detectionTier", "replicationSettings", "readOnlyPrimary", "rebuild"];
    let is = async || {
        let cluster = fixture.cluster(name).await;
        let (spec, status) = (&cluster.data["spec"], &cluster.data["status"]);
        let found = in_spec.iter().chain(&["failover/rebuild"]).map(|path| spec.pointer(&format!("/{path}")));
        json!(found.collect::<Vec<_>>()) == stored
            && in_status.map(|field| &status["effective"][field]) == effective
            && status["observedGeneration"] == json!(cluster.metadata.generation)
    };
    fixture.until(&format!("{name} to have {stored} in its spec and {effective:?} in effect"), is).await;
}

/// Runs kubectl on the manifest of a cluster. Conflicts are not forced.
fn kubectl(fixture: &Fixture, words: &[&str], name: &str, spec: &Value) -> bool {
    let folder = Folder::new().unwrap();
    let file = folder.path().join("cluster.json");
    let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
        "metadata": { "name": name }, "spec": spec });
    fs::write(&file, object.to_string()).unwrap();
    let result = run("kubectl", &[words, &["-n", fixture.namespace(), "-f", file.to_str().unwrap()]].concat());
    result.inspect_err(|error| println!("{error}")).is_ok()
}

/// Takes a cluster from existing servers to instances, with client-side or server-side apply.
async fn adopt(fixture: &Fixture, name: &str, mode: &[&str]) {
    let apply = |spec: &Value| assert!(kubectl(fixture, &[&["apply"], mode].concat(), name, spec), "{spec}");
    let server = json!({ "host": "127.0.0.1", "port": free_port().unwrap().port() });
    let mut spec = json!({ "servers": [server], "credentials": { "secretName": "accounts" } });
    apply(&spec);
    shows(fixture, name, json!(OF_SERVERS), OF_SERVERS).await;
    let test = r#"[{ "op": "test", "path": "/spec/durability/mode", "value": "AsFound" }]"#;
    run("kubectl", &["-n", fixture.namespace(), "patch", "myc", name, "--type", "json", "-p", test]).unwrap();
    // A status write between the two reads of `kubectl diff` shows up as a difference.
    fixture.until("no drift", async || kubectl(fixture, &[&["diff"], mode].concat(), name, &spec)).await;

    // The manifest can set another value without a conflict, and the default returns when it no longer does.
    spec["detection"] = json!({ "tier": "Relaxed" });
    apply(&spec);
    let relaxed = ["AsFound", "Relaxed", "Report", "DetectOnly", "Never"];
    shows(fixture, name, json!(relaxed), relaxed).await;
    spec["detection"] = json!({ "writeCanary": "Disabled" });
    apply(&spec);
    shows(fixture, name, json!(OF_SERVERS), OF_SERVERS).await;

    // The operator's write has left the manifest's fields to their owner, who can still remove them.
    spec.as_object_mut().unwrap().remove("detection");
    apply(&spec);
    shows(fixture, name, json!(OF_SERVERS), OF_SERVERS).await;
    assert_ne!(fixture.cluster(name).await.data["spec"]["detection"]["writeCanary"], "Disabled");

    // A value in the manifest survives the adoption, even if it equals the default.
    (spec["instances"], spec["failover"]) = (instances(), json!({ "rebuild": "Never" }));
    apply(&spec);
    let explicit = json!([null, null, null, null, "Never"]);
    shows(fixture, name, explicit.clone(), OF_SERVERS).await;
    spec.as_object_mut().unwrap().retain(|field, _| field != "servers" && field != "credentials");
    apply(&spec);
    shows(fixture, name, explicit, ["SemiSync", "Fast", "Enforce", "Automatic", "Never"]).await;
}

#[tokio::test]
async fn existing_servers_read_back_their_defaults_and_instances_keep_their_own() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::with("defaults", &["--instance-image=baton"]).await;
    assert!(kubectl(&fixture, &["create"], "new", &json!({ "instances": instances() })));
    tokio::join!(
        shows(&fixture, "new", json!([null, null, null, null, null]), OF_INSTANCES),
        adopt(&fixture, "client-side", &[]),
        adopt(&fixture, "server-side", &["--server-side", "--field-manager=kustomize-controller"]),
    );
}
