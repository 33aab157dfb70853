//! Applies every manifest of the documentation and of `manifests/` with `kubectl apply -f`.
//!
//! The text is passed on as printed, never parsed and written again: kubectl reads YAML 1.1, in which `on` is a boolean. Requests are
//! server-side dry runs, because stored objects would replace the operator's roles and send operators to the examples' addresses.

use std::{
    fs,
    path::{Path, PathBuf},
};

use baton::testing::{folder::Folder, kubernetes::Kubernetes, process::run};
use regex::Regex;
use serde_json::{Value, json};

use super::fixture::{API_SERVER, root};

const CLUSTER: &str = "apiVersion: mysql.baton.dev/v1alpha1\nkind: MysqlCluster\nmetadata: {name: shop}\nspec:\n";
const FLEET: &str = "apiVersion: mysql.baton.dev/v1alpha1\nkind: MysqlFleet\nmetadata: {name: all}\nspec:\n";
const POD: &str =
    "apiVersion: v1\nkind: Pod\nmetadata: {name: mysql}\nspec:\n  containers:\n  - name: mysql\n    image: mysql\n";
const STATEFUL_SET: &str = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: mysql}\nspec:\n  serviceName: mysql\n  \
                            selector: {matchExpressions: [{key: none, operator: DoesNotExist}]}\n";
/// Kinds of Argo CD, Flux and OLM. The API server of the tests does not have their schemas.
const FOREIGN_KINDS: [&str; 6] =
    ["Application", "ClusterServiceVersion", "GitRepository", "HelmRelease", "Kustomization", "PodMonitor"];
const FOREIGN_GROUPS: &str =
    r"(?m)^apiVersion: (argoproj\.io|\w+\.toolkit\.fluxcd\.io|(?:operators|monitoring)\.coreos\.com)/\w+$";

/// Runs kubectl in a separate namespace.
struct Kubectl {
    namespace: String,
    folder: Folder,
}

impl Kubectl {
    async fn new(name: &str) -> Self {
        let namespace = format!("input-{name}-{}", std::process::id());
        Kubernetes::prepare(&root().join("crds"), &namespace).await.unwrap();
        let kubectl = Self { namespace, folder: Folder::new().unwrap() };
        // Pods need the default ServiceAccount, and there may be no controller that creates it.
        drop(run("kubectl", &["-n", &kubectl.namespace, "create", "serviceaccount", "default"]));
        kubectl
    }

    fn file(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        fs::write(&path, text).unwrap();
        path.to_string_lossy().into_owned()
    }

    /// Runs `apply` or `create`. Only namespaces and foreign API groups are replaced.
    fn send(&self, verb: &str, text: &str) -> Result<(), String> {
        let namespace = &self.namespace;
        let text = regex(r"(?m)^  namespace: .*$").replace_all(text, format!("  namespace: {namespace}"));
        let text = regex(FOREIGN_GROUPS).replace_all(&text, format!("apiVersion: {namespace}.example/v1"));
        let file = self.file("manifest.yaml", &text);
        let sent = run("kubectl", &["-n", namespace, verb, "--dry-run=server", "-f", &file]);
        sent.map(drop).map_err(|error| error.to_string())
    }

    fn apply(&self, text: &str) -> Result<(), String> {
        self.send("apply", text)
    }

    fn kustomize(&self, folder: &Path) -> Result<(), String> {
        self.apply(&run("kubectl", &["kustomize", &folder.to_string_lossy()]).map_err(|error| error.to_string())?)
    }

    /// Defines the foreign kinds, without schemas, in a group that no other test uses. Returns the file of the definitions.
    fn define_foreign_kinds(&self) -> String {
        let group = format!("{}.example", self.namespace);
        let definition = |kind: &str| {
            let plural = format!("{}s", kind.to_lowercase());
            let schema =
                json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
            let version = json!({ "name": "v1", "served": true, "storage": true, "schema": schema });
            json!({ "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
                "metadata": { "name": format!("{plural}.{group}") },
                "spec": { "group": group, "names": { "kind": kind, "plural": plural }, "scope": "Namespaced", "versions": [version] } })
        };
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": FOREIGN_KINDS.map(definition) });
        let file = self.file("definitions.json", &list.to_string());
        run("kubectl", &["create", "-f", &file]).unwrap();
        run("kubectl", &["wait", "--for=condition=Established", "--timeout=60s", "-f", &file]).unwrap();
        file
    }

    /// Applies a YAML block of a page. A fragment is completed to the object that its first key belongs to.
    fn block(&self, text: &str) -> Result<(), String> {
        let key = regex(r"(?m)^ *([\w-]+):").captures(text).map_or("", |found| found.get(1).unwrap().as_str());
        match key {
            "apiVersion" if text.contains("kustomize.config.k8s.io") => self.overlay(text),
            "apiVersion" => self.apply(text),
            "spec" => self.spec(text.split_once("spec:").unwrap().1.split_once('\n').unwrap().1),
            "lifecycle" => self.apply(&format!("{POD}{}", indented(text, 4))),
            "template" if text.contains("containers:") => {
                let text = regex(r"containers:\n( *)- name: .*\n").replace(text, "${0}${1}  image: mysql\n");
                self.apply(&format!("{STATEFUL_SET}{}", indented(&text, 2)))
            }
            // Alertmanager's configuration is not a Kubernetes object.
            "route" => Ok(()),
            _ => self.spec(text).or_else(|spec| self.values(text).map_err(|values| format!("{spec}\n{values}"))),
        }
    }

    /// Applies fields of the spec of a `MysqlCluster` or `MysqlFleet`, and adds the required fields that they lack.
    fn spec(&self, fields: &str) -> Result<(), String> {
        let fields = indented(fields, 2);
        let unless = |keys: &str, line: &'static str| {
            if regex(&format!("(?m)^  ({keys}):")).is_match(&fields) { "" } else { line }
        };
        let (head, first, second) = if regex("(?m)^  (source|template|prune|interval):").is_match(&fields) {
            (
                FLEET,
                unless("source", "  source: {seeds: [{name: a, host: a}]}\n"),
                unless("template", "  template: {}\n"),
            )
        } else {
            let servers = unless("servers|podSelector|instances", "  servers: [{host: db-1}]\n");
            (CLUSTER, servers, unless("credentials|instances", "  credentials: {secretName: shop}\n"))
        };
        self.apply(&format!("{head}{first}{second}{fields}"))
    }

    /// Renders the chart with these values, and applies the result.
    fn values(&self, text: &str) -> Result<(), String> {
        let helm = run(&root().join("dev/kubernetes/build.sh").to_string_lossy(), &["helm"]).unwrap();
        let (chart, values) =
            (root().join("charts/baton").to_string_lossy().into_owned(), self.file("values.yaml", text));
        let args = ["template", "baton", &chart, "-n", &self.namespace, "--set", "crds.install=false", "-f", &values];
        self.apply(&run(&format!("{}/helm", helm.trim()), &args).map_err(|error| error.to_string())?)
    }

    /// Builds a kustomization with a local copy of `manifests/` in place of the remote one.
    fn overlay(&self, text: &str) -> Result<(), String> {
        let text = regex(r"https://\S+//manifests\S*").replace(text, "base");
        assert!(!text.contains("://"), "kustomize would fetch a resource:\n{text}");
        fs::create_dir_all(self.folder.path().join("overlay/base")).unwrap();
        for name in ["kustomization.yaml", "baton.yaml"] {
            self.file(&format!("overlay/base/{name}"), &read(&root().join("manifests").join(name)));
        }
        self.file("overlay/kustomization.yaml", &text);
        self.kustomize(&self.folder.path().join("overlay"))
    }
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap()
}

/// Shifts a block so that its outermost lines are indented by `width` spaces.
fn indented(text: &str, width: usize) -> String {
    let lines = || text.lines().filter(|line| !line.trim().is_empty());
    let margin = lines().map(|line| line.len() - line.trim_start().len()).min().unwrap_or_default();
    lines().map(|line| format!("{}{}\n", " ".repeat(width), &line[margin..])).collect()
}

/// Returns the files with this extension in or below `path`.
fn files(path: &Path, extension: &str) -> Vec<PathBuf> {
    if path.is_file() {
        return path.extension().filter(|found| *found == extension).map(|_| path.to_owned()).into_iter().collect();
    }
    fs::read_dir(path).unwrap().flat_map(|entry| files(&entry.unwrap().path(), extension)).collect()
}

fn pages() -> Vec<PathBuf> {
    ["README.md", "docs", "manifests", "charts"].iter().flat_map(|path| files(&root().join(path), "md")).collect()
}

#[track_caller]
fn assert_all_applied(results: &[(String, Result<(), String>)], at_least: usize) {
    let failed = results.iter().filter_map(|(place, result)| Some(format!("{place}: {}", result.as_ref().err()?)));
    let failed: Vec<_> = failed.collect();
    assert!(failed.is_empty(), "{}", failed.join("\n\n"));
    assert!(results.len() >= at_least, "only {} examples were found", results.len());
    println!("{} examples were applied", results.len());
}

#[tokio::test]
async fn every_example_in_the_documentation_applies_as_printed() {
    let _shared = API_SERVER.read().await;
    let kubectl = Kubectl::new("pages").await;
    let block = regex(r"(?ms)^ *```(\w*)\n(.*?)^ *```$");
    let here_document = regex(r"(?ms)kubectl [^\n]*\b(apply|create) [^\n]*<<'?\w+'?\n(.*?)^(?:EOF|END)$");
    let mut results = Vec::new();
    for page in pages() {
        let text = read(&page);
        for found in block.captures_iter(&text) {
            let line = text[..found.get(0).unwrap().start()].lines().count() + 1;
            let (place, body, before) = (format!("{}:{line}", page.display()), indented(&found[2], 0), results.len());
            if ["yaml", "yml"].contains(&&found[1]) {
                results.push((place.clone(), kubectl.block(&body)));
            }
            for command in here_document.captures_iter(&body) {
                results.push((place.clone(), kubectl.send(&command[1], &command[2].replace("NAME", "shop"))));
            }
            assert!(results.len() > before || !body.contains("apiVersion:"), "{place}: mark the manifest as yaml");
        }
    }
    assert_all_applied(&results, 24);
}

#[tokio::test]
async fn every_file_in_manifests_applies() {
    let _shared = API_SERVER.read().await;
    let kubectl = Kubectl::new("files").await;
    let definitions = kubectl.define_foreign_kinds();
    let mut results = Vec::new();
    for path in files(&root().join("manifests"), "yaml") {
        let (place, text) = (path.display().to_string(), read(&path));
        if path.ends_with("kustomization.yaml") {
            results.push((place, kubectl.kustomize(path.parent().unwrap())));
        } else if !path.ends_with("olm/metadata/annotations.yaml") {
            results.push((place, kubectl.apply(&text)));
        }
        if path.ends_with("baton.clusterserviceversion.yaml") {
            let version: Value = serde_saphyr::from_str(&text).unwrap();
            let examples = version["metadata"]["annotations"]["alm-examples"].as_str().unwrap();
            let list = format!(r#"{{"apiVersion": "v1", "kind": "List", "items": {examples}}}"#);
            results.push(("alm-examples".to_owned(), kubectl.apply(&list)));
        }
    }
    run("kubectl", &["delete", "--wait=false", "-f", &definitions]).unwrap();
    assert_all_applied(&results, 20);
}

#[tokio::test]
async fn yaml_safe_spellings_apply_and_an_invalid_duration_is_explained() {
    let _shared = API_SERVER.read().await;
    let kubectl = Kubectl::new("words").await;
    let hook =
        |key: &str| format!("hooks: [{{name: notify, {key}: [PostFailover], http: {{url: 'http://192.0.2.50/'}}}}]");
    let canary = |value: &str| format!("detection: {{writeCanary: {value}}}");
    for fields in [hook("events"), hook("'on'"), canary("Enabled"), canary("Disabled"), canary("'On'"), canary("'Off'")]
    {
        assert_eq!(kubectl.spec(&fields), Ok(()), "{fields}");
    }
    // The unquoted forms must fail. This also shows that the other tests would catch such an example.
    assert!(kubectl.spec(&hook("on")).unwrap_err().contains("spec.hooks[0].true"));
    assert!(kubectl.spec(&canary("On")).unwrap_err().contains(r#""Enabled""#));
    for fields in ["failover: {blockPeriod: 1d}", "detection: {stallAfter: 5 s}", "prune: {after: 7d}"] {
        let error = kubectl.spec(fields).unwrap_err();
        assert!(error.contains("units ms, s, m and h, such as 10s or 1h30m"), "{error}");
    }
}

#[test]
fn no_page_prints_a_setting_that_yaml_reads_as_a_boolean() {
    let setting = regex(r"`(on: \[[^`]*|[\w.]+: (On|Off|on|off|Yes|No|yes|no))`");
    for page in pages() {
        assert_eq!(setting.find(&read(&page)).map(|found| found.as_str().to_owned()), None, "{}", page.display());
    }
}
