//! Generates the Operator Lifecycle Manager (OLM) bundle from the chart's default manifests.

use baton::api::crds;
use k8s_openapi::ByteString;
use regex::Regex;
use serde_json::{Value, json};

use super::page;

const FOLDER: &str = "manifests/olm";
/// One valid example of each kind, which OLM consoles offer as a template.
const EXAMPLES: [&str; 10] = [
    "smallest",
    "backup",
    "backup-schedule",
    "databases",
    "failover-forced",
    "fleets",
    "operations",
    "registrations",
    "switchover",
    "users",
];
/// Kinds that are copied into the bundle. Kinds that OLM rejects or creates itself are omitted, including the
/// NetworkPolicy and the admission policies.
const AS_THEY_ARE: [&str; 3] = ["ClusterRole", "PodDisruptionBudget", "Service"];
/// Bundle metadata that OLM reads, both as image labels and from `annotations.yaml`.
const ANNOTATIONS: [(&str, &str); 6] = [
    ("mediatype.v1", "registry+v1"),
    ("manifests.v1", "manifests/"),
    ("metadata.v1", "metadata/"),
    ("package.v1", "baton"),
    ("channels.v1", "candidate"),
    ("channel.default.v1", "candidate"),
];

/// Returns the rule that the chart adds only on OpenShift, where most bundles are installed.
fn openshift_rule() -> Value {
    json!({ "apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices/restricted"], "verbs": ["create"] })
}

/// Parses the objects in a YAML file.
fn objects(file: &str) -> Vec<Value> {
    page(file).split("\n---\n").map(|text| serde_saphyr::from_str(text).unwrap()).collect()
}

/// Returns the objects that the chart installs with its default values.
fn chart() -> Vec<Value> {
    objects("manifests/baton.yaml")
}

/// Returns the path and content of every file of the bundle.
pub fn files() -> Vec<(String, String)> {
    let chart = chart();
    let yaml = |object: &Value| crds::yaml(object).unwrap();
    let mut files = vec![("manifests/baton.clusterserviceversion.yaml".to_owned(), yaml(&version(&chart)))];
    for crd in crds::definitions().unwrap() {
        let name = crd.metadata.name.clone().unwrap();
        files.push((format!("manifests/{name}.yaml"), crds::yaml(&crd).unwrap()));
    }
    for object in chart.iter().filter(|object| AS_THEY_ARE.iter().any(|kind| object["kind"] == *kind)) {
        let name = object["metadata"]["name"].as_str().unwrap();
        // Skip the operator's own ClusterRoles. Their rules are part of the ClusterServiceVersion.
        if object["kind"] != "ClusterRole" || name.ends_with("-view") || name.ends_with("-edit") {
            let file = format!("manifests/{name}.{}.yaml", object["kind"].as_str().unwrap().to_lowercase());
            files.push((file, yaml(&of_the_manager(object.clone()))));
        }
    }
    let key = |name: &str| format!("operators.operatorframework.io.bundle.{name}");
    let annotations: Value = ANNOTATIONS.iter().map(|(name, value)| (key(name), json!(value))).collect();
    files.push(("metadata/annotations.yaml".to_owned(), yaml(&json!({ "annotations": annotations }))));
    let labels: String = ANNOTATIONS.iter().map(|(name, value)| format!("LABEL {}={value}\n", key(name))).collect();
    let image = format!("FROM scratch\n{labels}COPY manifests /manifests/\nCOPY metadata /metadata/\n");
    files.push(("bundle.Dockerfile".to_owned(), image));
    let comment = "# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::\n";
    files.into_iter().map(|(name, text)| (format!("{FOLDER}/{name}"), format!("{comment}{text}"))).collect()
}

/// Removes the namespace and the `managed-by` label, because OLM chooses the namespace and manages the object.
fn of_the_manager(mut object: Value) -> Value {
    let metadata = object["metadata"].as_object_mut().unwrap();
    metadata.remove("namespace");
    metadata["labels"].as_object_mut().unwrap().remove("app.kubernetes.io/managed-by");
    object
}

/// Removes the uid and groups from a Deployment's spec. OpenShift assigns them; elsewhere the image's user applies.
fn without_fixed_ids(mut spec: Value) -> Value {
    let context = spec["template"]["spec"]["securityContext"].as_object_mut().unwrap();
    context.retain(|key, _| !["runAsUser", "runAsGroup", "fsGroup"].contains(&key.as_str()));
    spec
}

/// Returns the rules of the roles in `names`, followed by `more`, as OLM permissions of the operator's service account.
fn permissions(chart: &[Value], names: &[&str], more: Option<Value>) -> Value {
    let is_role =
        |object: &&Value| names.iter().any(|name| object["metadata"]["name"] == *name) && object["rules"].is_array();
    let rules = chart.iter().filter(is_role).flat_map(|role| role["rules"].as_array().unwrap().clone());
    json!([{ "serviceAccountName": "baton", "rules": rules.chain(more).collect::<Vec<_>>() }])
}

fn version(chart: &[Value]) -> Value {
    let deployment = chart.iter().find(|object| object["kind"] == "Deployment").unwrap();
    let kubernetes = page("charts/baton/Chart.yaml");
    let kubernetes = &Regex::new(r#"kubeVersion: ">=([\d.]+)"#).unwrap().captures(&kubernetes).unwrap()[1];
    let examples: Vec<Value> =
        EXAMPLES.iter().map(|name| objects(&format!("tests/api/accepted/{name}.yaml")).swap_remove(0)).collect();
    let owned = crds::definitions().unwrap().into_iter().map(|crd| {
        let (names, version) = (crd.spec.names, &crd.spec.versions[0]);
        let schema = version.schema.as_ref().and_then(|schema| schema.open_api_v3_schema.as_ref()).unwrap();
        json!({ "name": crd.metadata.name, "version": version.name, "kind": names.kind, "displayName": names.kind,
            "description": schema.description })
    });
    let mode = |kind: &str| json!({ "type": kind, "supported": kind == "AllNamespaces" });
    let modes = ["OwnNamespace", "SingleNamespace", "MultiNamespace", "AllNamespaces"].map(mode);
    // `ByteString` serializes as Base64.
    let icon = ByteString(page("crates/baton-web/src/ui/files/icon.svg").into_bytes());
    json!({
        "apiVersion": "operators.coreos.com/v1alpha1",
        "kind": "ClusterServiceVersion",
        "metadata": {
            "name": format!("baton.v{}", env!("CARGO_PKG_VERSION")),
            "annotations": {
                "alm-examples": serde_json::to_string_pretty(&examples).unwrap(),
                "capabilities": "Seamless Upgrades",
                "categories": "Database",
                "containerImage": deployment["spec"]["template"]["spec"]["containers"][0]["image"],
                "description": env!("CARGO_PKG_DESCRIPTION"),
                "operatorframework.io/suggested-namespace": "baton",
            },
        },
        "spec": {
            "displayName": "Baton",
            "description": "Discovers the topology of MySQL replication clusters, notices a dead or hung primary, promotes the \
                replica that has every acknowledged write, and routes clients to it. The servers stay yours: machines by \
                address, or pods that others own.",
            "version": env!("CARGO_PKG_VERSION"),
            "maturity": "alpha",
            "icon": [{ "base64data": icon, "mediatype": "image/svg+xml" }],
            "minKubeVersion": kubernetes,
            "keywords": ["mysql", "mariadb", "failover", "high availability"],
            "provider": { "name": "Baton" },
            "customresourcedefinitions": { "owned": owned.collect::<Vec<_>>() },
            "installModes": modes,
            "install": {
                "strategy": "deployment",
                "spec": {
                    "clusterPermissions": permissions(chart, &["baton", "baton-nodes"], Some(openshift_rule())),
                    "permissions": permissions(chart, &["baton-lease"], None),
                    "deployments": [{
                        "name": "baton",
                        "label": of_the_manager(deployment.clone())["metadata"]["labels"],
                        "spec": without_fixed_ids(deployment["spec"].clone()),
                    }],
                },
            },
        },
    })
}

/// Returns the objects in the bundle.
fn bundle() -> Vec<Value> {
    let manifests = files().into_iter().filter(|(path, _)| path.starts_with("manifests/olm/manifests/"));
    manifests.map(|(_, text)| serde_saphyr::from_str(&text).unwrap()).collect()
}

/// Checks what `dev/packages.sh` does not: the examples pass CRD validation, and no object has a fixed namespace.
#[test]
fn the_bundle_can_be_installed() {
    let bundle = bundle();
    let version = bundle.iter().find(|object| object["kind"] == "ClusterServiceVersion").unwrap();
    let examples = version["metadata"]["annotations"]["alm-examples"].as_str().unwrap();
    for example in serde_json::from_str::<Vec<Value>>(examples).unwrap() {
        assert_eq!(crate::schema::broken(&example, None), Vec::<String>::new());
    }
    assert!(bundle.iter().all(|object| object["metadata"]["namespace"].is_null()));
}

#[test]
fn every_kind_has_an_example() {
    let examples = version(&chart())["metadata"]["annotations"]["alm-examples"].as_str().unwrap().to_owned();
    for crd in crds::definitions().unwrap() {
        let kind = crd.spec.names.kind;
        assert!(examples.contains(&format!(r#""kind": "{kind}""#)), "add a {kind} to EXAMPLES");
    }
}

#[test]
fn the_bundle_leaves_the_uid_to_the_platform() {
    let version = version(&chart());
    let pod = &version["spec"]["install"]["spec"]["deployments"][0]["spec"]["template"]["spec"];
    assert_eq!(pod["securityContext"], json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } }));
    // Without runAsUser, the kubelet enforces runAsNonRoot by the image's user, which must be numeric.
    assert!(page("dev/images/baton/Dockerfile").contains("\nUSER 65532:65532\n"));
}

/// The bundle must request exactly the rules that the chart binds to the operator's service account on OpenShift.
#[test]
fn bundle_requests_the_same_permissions_as_the_chart() {
    let chart = chart();
    let bound = |binding: &&Value| {
        binding["subjects"].as_array().is_some_and(|all| all.iter().any(|one| one["name"] == "baton"))
    };
    let roles: Vec<_> = chart.iter().filter(bound).map(|binding| &binding["roleRef"]).collect();
    assert_eq!(roles.len(), 3);
    let is_bound =
        |role: &&Value| roles.iter().any(|one| one["kind"] == role["kind"] && one["name"] == role["metadata"]["name"]);
    let given = chart.iter().filter(is_bound).flat_map(|role| role["rules"].as_array().unwrap());
    let mut given: Vec<_> = given.map(Value::to_string).chain([openshift_rule().to_string()]).collect();
    let bundle = bundle();
    let version = bundle.iter().find(|object| object["kind"] == "ClusterServiceVersion").unwrap();
    let parts = ["permissions", "clusterPermissions"].map(|part| &version["spec"]["install"]["spec"][part]);
    let asked = parts.iter().flat_map(|part| part.as_array().unwrap()).flat_map(|one| one["rules"].as_array().unwrap());
    let mut asked: Vec<_> = asked.map(Value::to_string).collect();
    given.sort();
    asked.sort();
    assert_eq!(asked, given);
}
