//! Tests the defaults that depend on other fields, as kubectl and GitOps tools see them.

use std::fs;

use baton::testing::{folder::Folder, process::run, topology::free_port};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture};

const OF_SERVERS: [&str; 5] = ["Auto", "Standard", "Enforce", "AfterRestart", "Never"];
const OF_INSTANCES: [&str; 5] = ["SemiSync", "Fast", "Enforce", "Automatic", "Clone"];

fn instances() -> Value {
    json!({ "count": 3, "image": "mysql:8.4", "storage": { "size": "1Gi" } })
}

fn servers() -> Value {
    let server = json!({ "host": "127.0.0.1", "port": free_port().unwrap().port() });
    json!({ "servers": [server], "credentials": { "secretName": "accounts" } })
}

/// Waits until the spec has the durability mode `stored` and none of the other fields, and the status has the values
/// `effective`.
async fn shows(fixture: &Fixture, name: &str, stored: Option<&str>, effective: [&str; 5]) {
    let others =
        ["/detection/tier", "/detection/replicationSettings", "/failover/readOnlyPrimary", "/failover/rebuild"];
    let in_status = ["durabilityMode", "detectionTier", "replicationSettings", "readOnlyPrimary", "rebuild"];
    let is = async || {
        let cluster = fixture.cluster(name).await;
        let (spec, status) = (&cluster.data["spec"], &cluster.data["status"]);
        spec["durability"]["mode"].as_str() == stored
            && others.iter().all(|path| spec.pointer(path).is_none())
            && in_status.map(|field| &status["effective"][field]) == effective
            && status["observedGeneration"] == json!(cluster.metadata.generation)
    };
    fixture.until(&format!("{name} to have {stored:?} in its spec and {effective:?} in effect"), is).await;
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

/// Stores the defaults as the releases up to dc66a1c did.
fn store_defaults(fixture: &Fixture, name: &str) {
    let written =
        "detection.replicationSettings,detection.tier,durability.mode,failover.readOnlyPrimary,failover.rebuild";
    let patch = json!({
        "metadata": { "annotations": { "mysql.baton.dev/defaulted": written } },
        "spec": {
            "durability": { "mode": "AsFound" },
            "detection": { "tier": "Standard", "replicationSettings": "Report" },
            "failover": { "readOnlyPrimary": "DetectOnly", "rebuild": "Never" },
        },
    });
    let words = ["patch", "myc", name, "--field-manager=baton-defaults", "--type=merge", "-p", &patch.to_string()];
    run("kubectl", &[&["-n", fixture.namespace()], &words[..]].concat()).unwrap();
}

/// Upgrades two clusters that are managed with client-side or server-side apply. One asks for `AsFound`.
async fn upgrade(fixture: &Fixture, name: &str, mode: &[&str]) {
    let (plain, mut explicit, kept) = (servers(), servers(), format!("{name}-kept"));
    explicit["durability"] = json!({ "mode": "AsFound" });
    for (name, spec) in [(name, &plain), (&kept, &explicit)] {
        assert!(kubectl(fixture, &[&["apply"], mode].concat(), name, spec), "{spec}");
        store_defaults(fixture, name);
    }
    shows(fixture, name, None, OF_SERVERS).await;
    shows(fixture, &kept, Some("AsFound"), ["AsFound", "Standard", "Report", "AfterRestart", "Never"]).await;
    // A status write between the two reads of `kubectl diff` shows up as a difference.
    fixture.until("no drift", async || kubectl(fixture, &[&["diff"], mode].concat(), name, &plain)).await;

    assert!(kubectl(fixture, &[&["apply"], mode].concat(), name, &json!({ "instances": instances() })));
    shows(fixture, name, None, OF_INSTANCES).await;
}

#[tokio::test]
async fn defaults_are_in_the_status_and_stored_ones_leave_the_spec() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::with("defaults", &["--instance-image=baton"]).await;
    assert!(kubectl(&fixture, &["create"], "new", &json!({ "instances": instances() })));
    tokio::join!(
        shows(&fixture, "new", None, OF_INSTANCES),
        upgrade(&fixture, "client-side", &[]),
        upgrade(&fixture, "server-side", &["--server-side", "--field-manager=kustomize-controller"]),
    );
}
