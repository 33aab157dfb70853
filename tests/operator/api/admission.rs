//! Tests the chart's RBAC and admission policies. A user must not be able to make Baton use an object that the user
//! cannot access directly.

use std::{collections::BTreeSet, path::Path, time::Duration};

use baton::testing::{folder::Folder, kubernetes::Kubernetes, process::run, topology::eventually};
use kube::{
    Api, Client, Config,
    api::{Patch, PatchParams},
    core::{ApiResource, DynamicObject, GroupVersionKind},
};
use serde_json::{Value, json};

const CLUSTER: &str = "MysqlCluster";
const FLEET: &str = "MysqlFleet";

/// A chart release for one new namespace. All test users have the `baton-edit` role there, and these additional
/// permissions:
///
/// - `editor`: none.
/// - `limited`: get objects named `own` or `shop-operator`, and create Jobs.
/// - `viewer`: get all objects that a spec can reference.
/// - `owner`: get all objects that a spec can reference, and create Jobs.
struct Installation {
    namespace: String,
    manifests: String,
    _folder: Folder,
}

impl Installation {
    async fn new(name: &str) -> Self {
        Self::with(name, &[]).await
    }

    /// Also installs the templates `more`.
    async fn with(name: &str, more: &[&str]) -> Self {
        let (root, folder) = (Path::new(env!("CARGO_MANIFEST_DIR")), Folder::new().unwrap());
        let namespace = format!("baton-{name}-{}", std::process::id());
        Kubernetes::prepare(&root.join("crds"), &namespace).await.unwrap();
        let values = format!("namespaces={{{namespace}}},jobs.enabled=true,fleets.enabled=true");
        let chart = root.join("charts/baton").to_string_lossy().into_owned();
        let templates = ["rbac", "rbac-people", "jobs", "hooks-policy", "references-policy"];
        let templates: Vec<_> =
            templates.iter().chain(more).map(|name| format!("--show-only=templates/{name}.yaml")).collect();
        let mut args = vec!["template", &namespace, &chart, "--namespace", &namespace, "--set", &values];
        args.extend(templates.iter().map(String::as_str));
        let manifests = folder.path().join("chart.yaml").to_string_lossy().into_owned();
        std::fs::write(&manifests, run("helm", &args).unwrap()).unwrap();
        let this = Self { namespace, manifests, _folder: folder };
        run("kubectl", &["apply", "-f", &this.manifests]).unwrap();
        this.grant_roles().await;
        let enforced = async || {
            let refused = this.try_apply("editor", CLUSTER, &cluster("secret", json!({}))).await;
            let hooks = json!({ "hooks": [hook("http", json!({ "url": "http://hook.invalid" }))] });
            let no_hooks = this.try_apply("viewer", CLUSTER, &cluster("own", hooks)).await;
            Ok(refused.is_err_and(|error| error.contains("secrets/secret"))
                && no_hooks.is_err_and(|error| error.contains("hooks run as Jobs"))
                && this.try_apply("owner", FLEET, &fleet(seeds(), template("own", json!({})))).await.is_ok())
        };
        eventually("the policies are enforced", Duration::from_secs(120), enforced).await.unwrap();
        this
    }

    async fn grant_roles(&self) {
        let resources = ["secrets", "configmaps", "serviceaccounts", "persistentvolumeclaims", "podtemplates"];
        let get = |names: &[&str]| json!({ "apiGroups": [""], "resources": resources, "verbs": ["get"], "resourceNames": names });
        let jobs = json!({ "apiGroups": ["batch"], "resources": ["jobs"], "verbs": ["create"] });
        let services = json!({ "apiGroups": [""], "resources": ["services"], "verbs": ["create"] });
        let client = super::setup::client().await;
        let apply = async |kind: &str, name: &str, mut object: Value| {
            let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("rbac.authorization.k8s.io", "v1", kind));
            let api = Api::<DynamicObject>::namespaced_with(client.clone(), &self.namespace, &resource);
            (object["apiVersion"], object["kind"]) = (json!(resource.api_version), json!(kind));
            object["metadata"]["name"] = json!(name);
            api.patch(name, &PatchParams::apply("test"), &Patch::Apply(object)).await.unwrap();
        };
        let binding = |user: &str, kind: &str, role: &str| {
            json!({ "subjects": [{ "kind": "User", "name": user }],
                "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": role } })
        };
        for (user, rules) in [
            ("editor", json!([])),
            ("limited", json!([get(&["own", "shop-operator"]), jobs])),
            ("viewer", json!([get(&[])])),
            ("owner", json!([get(&[]), jobs, services])),
        ] {
            apply("Role", user, json!({ "rules": rules })).await;
            apply("RoleBinding", user, binding(user, "Role", user)).await;
            let edit = format!("{}-edit", self.namespace);
            apply("RoleBinding", &format!("{user}-edit"), binding(user, "ClusterRole", &edit)).await;
        }
    }

    /// Applies the object `shop` as `user`. The error is the API server's message.
    async fn send(&self, user: &str, kind: &str, object: &Value, dry_run: bool) -> Result<(), String> {
        let mut config = Config::infer().await.unwrap();
        config.auth_info.impersonate = Some(user.to_owned());
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("mysql.baton.dev", "v1alpha1", kind));
        let api = Api::<DynamicObject>::namespaced_with(Client::try_from(config).unwrap(), &self.namespace, &resource);
        let header = json!({ "apiVersion": resource.api_version, "kind": kind, "metadata": { "name": "shop" } });
        let object = merged(header, object.clone());
        let params = PatchParams { dry_run, ..PatchParams::apply("test").force() };
        api.patch("shop", &params, &Patch::Apply(object)).await.map(drop).map_err(|error| error.to_string())
    }

    async fn try_apply(&self, user: &str, kind: &str, object: &Value) -> Result<(), String> {
        self.send(user, kind, object, true).await
    }

    async fn accepts(&self, user: &str, kind: &str, object: &Value) {
        assert_eq!(self.try_apply(user, kind, object).await, Ok(()), "{user}: {object}");
    }

    async fn refuses(&self, user: &str, kind: &str, object: &Value, message: &str) {
        let result = self.try_apply(user, kind, object).await;
        assert!(result.as_ref().is_err_and(|error| error.contains(message)), "{user}: {object}: {result:?}");
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        drop(run("kubectl", &["delete", "--wait=false", "-f", &self.manifests]));
        drop(run("kubectl", &["delete", "--wait=false", "namespace", &self.namespace]));
    }
}

fn merged(mut base: Value, more: Value) -> Value {
    let Value::Object(more) = more else { return more };
    for (key, value) in more {
        base[&key] = merged(base[&key].take(), value);
    }
    base
}

fn template(secret: &str, more: Value) -> Value {
    merged(json!({ "credentials": { "secretName": secret } }), more)
}

fn cluster(secret: &str, more: Value) -> Value {
    json!({ "spec": merged(template(secret, json!({ "servers": [{ "host": "db-1.invalid" }] })), more) })
}

fn seeds() -> Value {
    json!({ "seeds": [{ "name": "a", "host": "db-1.invalid" }] })
}

fn fleet(source: Value, template: Value) -> Value {
    let mut fleet = json!({});
    (fleet["spec"]["source"], fleet["spec"]["template"]) = (source, template);
    fleet
}

fn hook(kind: &str, value: Value) -> Value {
    let mut hook = json!({ "name": "h", "on": ["PostPrimaryFailover"] });
    hook[kind] = value;
    hook
}

fn export(export: Value) -> Value {
    let mut part = json!({});
    part["failover"]["export"] = export;
    part
}

/// Adds a key to a repository that has none.
fn encrypted(repository: &Value) -> Value {
    merged(json!({ "encryption": { "secretName": "own" } }), repository.clone())
}

/// Returns, for each spec field that references an object, the object's resource and a spec fragment that sets the
/// field to `name`.
fn references(name: &str) -> Vec<(&'static str, Value)> {
    let hooks = |kind: &str, value: Value| json!({ "hooks": [hook(kind, value)] });
    let job = |field: &str, value: Value| hooks("job", json!({ "image": "i", field: value }));
    let plain = json!({ "name": "A", "value": "a" });
    let env =
        |kind: &str| job("env", json!([plain, { "name": "B", "valueFrom": { kind: { "name": name, "key": "k" } } }]));
    let dns = json!({ "server": "ns.invalid:53", "zone": "example", "name": "a.example", "tsigSecretName": name });
    let proxysql = json!({ "address": "proxy.invalid:6032", "secretName": name, "writerHostgroup": 1 });
    vec![
        ("secrets", json!({ "credentials": { "secretName": name } })),
        ("secrets", json!({ "tls": { "caSecretName": name } })),
        ("secrets", json!({ "tls": { "clientSecretName": name } })),
        ("secrets", json!({ "routing": { "dns": dns } })),
        ("secrets", json!({ "routing": { "consul": { "url": "http://consul.invalid", "secretName": name } } })),
        ("secrets", json!({ "routing": { "proxies": [{ "name": "p", "proxysql": proxysql }] } })),
        (
            "secrets",
            export(json!({ "s3": { "bucket": "bucket", "secretName": name }, "encryption": { "secretName": "own" } })),
        ),
        (
            "secrets",
            export(json!({ "s3": { "bucket": "bucket", "secretName": "own" }, "encryption": { "secretName": name } })),
        ),
        ("persistentvolumeclaims", json!({ "failover": { "export": { "volumeClaimName": name } } })),
        ("secrets", hooks("http", json!({ "url": "http://hook.invalid", "secretName": name }))),
        ("secrets", hooks("sql", json!({ "statement": "DO 1", "secretName": name }))),
        ("secrets", hooks("dns", json!({ "rfc2136": dns }))),
        ("podtemplates", hooks("podTemplateName", json!(name))),
        ("serviceaccounts", job("serviceAccountName", json!(name))),
        ("secrets", env("secretKeyRef")),
        ("configmaps", env("configMapKeyRef")),
        ("secrets", job("envFrom", json!([{ "secretRef": { "name": name } }]))),
        ("configmaps", job("envFrom", json!([{ "configMapRef": { "name": name } }]))),
    ]
}

/// Like [`references`], for instances and repositories.
fn references_of_pods(name: &str) -> Vec<(&'static str, Value)> {
    let instances = |more| json!({ "instances": merged(json!({ "image": "i", "storage": { "size": "1Gi" } }), more) });
    let volume = |more| merged(json!({ "volume": { "claimName": "own" } }), more);
    let repositories = [
        ("secrets", json!({ "s3": { "bucket": "bucket", "secretName": name } })),
        ("secrets", json!({ "gcs": { "bucket": "bucket", "secretName": name } })),
        ("secrets", json!({ "azure": { "account": "account", "container": "container", "secretName": name } })),
        ("secrets", volume(json!({ "encryption": { "secretName": name } }))),
        ("persistentvolumeclaims", json!({ "volume": { "claimName": name } })),
        ("serviceaccounts", volume(json!({ "serviceAccountName": name }))),
    ];
    let mut all = vec![
        ("podtemplates", instances(json!({ "podTemplateName": name }))),
        ("secrets", instances(json!({ "certificateSecretName": name }))),
        ("secrets", instances(json!({ "initSql": [{ "secretName": name }] }))),
        ("configmaps", instances(json!({ "initSql": [{ "configMapName": name }] }))),
    ];
    let with = |section: Value| merged(instances(json!({})), section);
    let server = json!({ "host": "db.example", "secretName": name });
    all.push(("secrets", with(json!({ "standby": { "role": "Standby", "server": server } }))));
    all.push(("secrets", with(json!({ "import": server }))));
    let source = |repository: &Value| with(json!({ "standby": { "role": "Standby", "repository": repository } }));
    all.extend(repositories.iter().map(|(resource, it)| (*resource, source(it))));
    for field in ["backup", "restore"] {
        all.extend(
            repositories
                .iter()
                .map(|(resource, it)| (*resource, merged(instances(json!({})), json!({ field: encrypted(it) })))),
        );
    }
    all
}

/// Returns, for each field with an address, the spec of a cluster that has `host` there. The user `limited` lacks access
/// to a Secret that goes to this address, or that opens the data to it.
fn destinations(host: &str) -> Vec<Value> {
    let (url, address) = (format!("https://{host}"), format!("{host}:53"));
    let dns = json!({ "server": address, "zone": "example", "name": "a.example", "tsigSecretName": "other" });
    let proxysql = json!({ "address": address, "secretName": "other", "writerHostgroup": 1 });
    let bucket = json!({ "bucket": "bucket", "secretName": "other" });
    let at_url = |store: &Value| merged(store.clone(), json!({ "endpoint": url }));
    let of_servers = [
        json!({ "servers": [{ "host": host }] }),
        json!({ "servers": [{ "host": "db-1.invalid", "replicationAddress": address }] }),
        json!({ "routing": { "dns": dns } }),
        json!({ "routing": { "consul": { "url": url, "secretName": "other" } } }),
        json!({ "routing": { "proxies": [{ "name": "p", "proxysql": proxysql }] } }),
        export(json!({ "s3": at_url(&bucket), "unencrypted": true })),
        json!({ "hooks": [hook("http", json!({ "url": url, "secretName": "other" }))] }),
        json!({ "hooks": [hook("dns", json!({ "rfc2136": dns }))] }),
    ];
    let server = json!({ "host": host, "secretName": "own" });
    let mut of_instances =
        vec![json!({ "import": server }), json!({ "standby": { "role": "Standby", "server": server } })];
    for store in [
        json!({ "s3": at_url(&bucket) }),
        json!({ "gcs": at_url(&bucket) }),
        json!({ "azure": at_url(&json!({ "account": "account", "container": "container", "secretName": "other" })) }),
        json!({ "s3": bucket, "proxyUrl": format!("http://{host}") }),
    ] {
        let standby = json!({ "standby": { "role": "Standby", "repository": store } });
        of_instances.extend([json!({ "backup": encrypted(&store) }), json!({ "restore": store }), standby]);
    }
    let instances = json!({ "image": "i", "storage": { "size": "1Gi" } });
    let instances = json!({ "instances": instances, "tls": { "caSecretName": "other" } });
    let of_instances = of_instances.into_iter().map(|part| json!({ "spec": merged(instances.clone(), part) }));
    of_servers.into_iter().map(|part| cluster("other", part)).chain(of_instances).collect()
}

/// Returns the paths of the string fields in the specs of all kinds.
fn string_fields() -> BTreeSet<String> {
    fn collect(schema: &Value, path: &str, found: &mut BTreeSet<String>) {
        found.extend((schema["type"] == "string").then(|| path.to_owned()));
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            collect(field, &format!("{path}.{name}"), found);
        }
        ["items", "additionalProperties"]
            .iter()
            .filter_map(|key| schema.get(key))
            .for_each(|it| collect(it, path, found));
    }
    let mut found = BTreeSet::new();
    for crd in baton::api::crds::definitions().unwrap() {
        let schema = json!(crd.spec.versions[0].schema);
        collect(&schema["openAPIV3Schema"]["properties"]["spec"], &crd.spec.names.kind, &mut found);
    }
    found
}

/// Collects the paths at which `value` has a string that contains `text`.
fn paths_of(text: &str, value: &Value, path: &str, found: &mut BTreeSet<String>) {
    found.extend(value.as_str().filter(|it| it.contains(text)).map(|_| path.to_owned()));
    value.as_array().into_iter().flatten().for_each(|item| paths_of(text, item, path, found));
    for (name, field) in value.as_object().into_iter().flatten() {
        paths_of(text, field, &format!("{path}.{name}"), found);
    }
}

#[test]
fn every_address_in_the_crds_is_tested_against_the_policies() {
    let is_address = |path: &String| {
        let ends_with =
            |end| ["", "s", "es"].iter().any(|plural| path.to_lowercase().ends_with(&format!("{end}{plural}")));
        ["host", "url", "uri", "address", "endpoint", "server"].into_iter().any(ends_with)
    };
    // These select one of the cluster's servers or an account, or get no credentials.
    let harmless = [
        "MysqlCluster.discovery.addresses",
        "MysqlCluster.maintenance.servers",
        "MysqlCluster.promotion.rules.match.host",
        "MysqlCluster.routing.proxies.haproxy.",
        "MysqlFailover.",
        "MysqlOperation.server",
        "MysqlRegistration.",
        "MysqlUser.host",
    ];
    let mut declared = string_fields();
    declared.retain(|path| is_address(path) && !harmless.iter().any(|start| path.starts_with(start)));
    // Any change of a fleet's source makes all its references new.
    let mut tested: BTreeSet<_> =
        ["MysqlFleet.source.http.url", "MysqlFleet.source.seeds.host"].map(str::to_owned).into();
    for object in destinations("mine.invalid") {
        paths_of("mine.invalid", &object["spec"], CLUSTER, &mut tested);
    }
    assert_eq!(declared, tested);
}

#[tokio::test]
async fn changed_address_needs_access_to_the_secrets_that_it_exposes() {
    let chart = Installation::new("address").await;
    for (before, after) in destinations("theirs.invalid").into_iter().zip(destinations("mine.invalid")) {
        chart.send("owner", CLUSTER, &before, false).await.unwrap();
        chart.accepts("limited", CLUSTER, &merged(before, json!({ "spec": { "paused": true } }))).await;
        chart.refuses("limited", CLUSTER, &after, "secrets/other").await;
        run("kubectl", &["--namespace", &chart.namespace, "delete", "mysqlcluster", "shop"]).unwrap();
    }
}

#[test]
fn every_reference_in_the_crds_is_tested_against_the_policies() {
    let mut declared = string_fields();
    declared.retain(|path| path.ends_with("Name") || path.ends_with("Ref.name"));
    // Baton's own clusters, StorageClasses, parts of a hook's pod, and names in certificates.
    let no_access = [".clusterName", ".className", ".containerName", ".volumeName", ".tlsName"];
    declared.retain(|path| !no_access.iter().any(|end| path.ends_with(end)));
    // These have their own cases, here and in `admission_instances`.
    let others = [
        "MysqlFleet.source.http.secretName",
        "MysqlFleet.source.sql.secretName",
        "MysqlUser.secretName",
        "MysqlCluster.routing.proxy.certificateSecretName",
    ];
    let mut tested: BTreeSet<_> = others.map(str::to_owned).into();
    for (_, part) in references("other").into_iter().chain(references_of_pods("other")) {
        paths_of("other", &part, CLUSTER, &mut tested);
    }
    assert_eq!(declared, tested);
}

#[tokio::test]
async fn author_needs_access_to_every_referenced_object() {
    let chart = Installation::new("named").await;
    let operator = format!("system:serviceaccount:{0}:{0}", chart.namespace);
    // Only a user who may get all Secrets can create a fleet. Other users can change it.
    let first = fleet(seeds(), template("own", json!({})));
    chart.refuses("limited", FLEET, &first, "creating one requires permission to get all Secrets").await;
    chart.send("owner", FLEET, &first, false).await.unwrap();
    for ((resource, other), (_, own)) in references("other").into_iter().zip(references("own")) {
        let message = format!("Baton would use {resource}/other on your behalf");
        let objects =
            |part: Value| [(CLUSTER, cluster("own", part.clone())), (FLEET, fleet(seeds(), template("own", part)))];
        chart.accepts(&operator, CLUSTER, &cluster("own", other.clone())).await;
        for ((kind, other), (_, own)) in objects(other).into_iter().zip(objects(own)) {
            chart.refuses("limited", kind, &other, &message).await;
            chart.accepts("limited", kind, &own).await;
            chart.accepts("owner", kind, &other).await;
        }
    }
    for ((resource, other), (_, own)) in references_of_pods("other").into_iter().zip(references_of_pods("own")) {
        chart.refuses("limited", CLUSTER, &json!({ "spec": other }), &format!("{resource}/other on your behalf")).await;
        chart.accepts("limited", CLUSTER, &json!({ "spec": own })).await;
    }
    for (kind, field, value) in [("http", "url", "http://cmdb.invalid"), ("sql", "query", "SELECT 1")] {
        let source =
            |name: &str| fleet(json!({ kind: { field: value, "secretName": name } }), template("own", json!({})));
        chart.refuses("limited", FLEET, &source("other"), "secrets/other").await;
        chart.accepts("limited", FLEET, &source("own")).await;
    }
    let claim = cluster("own", json!({ "failover": { "export": { "volumeClaimName": "own" } } }));
    chart.refuses("viewer", CLUSTER, &claim, "permission to create Jobs").await;
    let exposed = json!({ "routing": { "primaryService": "shop", "primaryServiceOptions": { "type": "NodePort" } } });
    chart.refuses("limited", CLUSTER, &cluster("own", exposed.clone()), "permission to create Services").await;
    chart.accepts("owner", CLUSTER, &cluster("own", exposed)).await;
    // A template without credentials requires access to all Secrets, because an existing cluster in the fleet would
    // keep its own Secret.
    chart.refuses("limited", FLEET, &fleet(seeds(), json!({ "paused": true })), "secrets/*").await;
    let empty_keys = json!({ "tls": null, "hooks": null, "routing": { "proxies": null } });
    chart.accepts("limited", FLEET, &fleet(seeds(), template("own", empty_keys))).await;
}

#[tokio::test]
async fn unchanged_reference_needs_no_access_unless_its_destination_changes() {
    let chart = Installation::new("unchanged").await;
    let all = references("other").into_iter().filter(|(resource, _)| *resource != "persistentvolumeclaims");
    let all = all.map(|(_, part)| part).fold(json!({}), merged);
    let two = json!({ "servers": [{ "host": "db-1.invalid" }, { "host": "db-2.invalid" }] });
    let (shop, shops) = (cluster("other", merged(all.clone(), two)), fleet(seeds(), all));
    let changed = |object: &Value, spec: Value| merged(object.clone(), json!({ "spec": spec }));
    chart.send("owner", CLUSTER, &shop, false).await.unwrap();
    chart.send("owner", FLEET, &shops, false).await.unwrap();

    for spec in [
        json!({ "paused": true, "failover": { "mode": "DetectOnly" } }),
        json!({ "servers": [{ "host": "db-2.invalid", "zone": "b", "promotion": "Prefer" }] }),
        json!({ "routing": { "primaryService": "shop" } }),
    ] {
        chart.accepts("editor", CLUSTER, &changed(&shop, spec)).await;
    }
    chart.accepts("editor", FLEET, &changed(&shops, json!({ "interval": "5m", "template": { "paused": true } }))).await;

    let proxysql = json!({ "address": "mine.invalid:6032", "secretName": "other", "writerHostgroup": 1 });
    for spec in [
        json!({ "servers": [{ "host": "mine.invalid" }] }),
        json!({ "servers": [{ "host": "db-1.invalid", "port": 3307 }] }),
        json!({ "discovery": { "networks": ["0.0.0.0/0"] } }),
        json!({ "tls": { "mode": "Required" } }),
        json!({ "domain": "mine.example" }),
        json!({ "queries": { "serverAlias": "SELECT 1" } }),
        json!({ "routing": { "consul": { "url": "http://mine.invalid" } } }),
        json!({ "routing": { "dns": { "server": "mine.invalid:53" } } }),
        json!({ "routing": { "proxies": [{ "name": "p", "proxysql": proxysql }] } }),
        json!({ "failover": { "export": { "s3": { "endpoint": "http://mine.invalid" } } } }),
    ] {
        chart.refuses("editor", CLUSTER, &changed(&shop, spec), "secrets/other").await;
    }
    // Replacing the Secret requires access to the old one, because the operator would still try the old account.
    chart.refuses("limited", CLUSTER, &cluster("own", json!({})), "secrets/other").await;
    let handed_over = merged(shop, json!({ "metadata": { "labels": { "mysql.baton.dev/fleet": "mine" } } }));
    chart.refuses("editor", CLUSTER, &handed_over, "secrets/other").await;
    let source = json!({ "source": { "seeds": [{ "name": "a", "host": "mine.invalid" }] } });
    chart.refuses("editor", FLEET, &changed(&shops, source), "secrets/other").await;
}

#[tokio::test]
async fn the_largest_list_of_hooks_is_checked_within_the_cost_limit() {
    let chart = Installation::new("largest").await;
    let spec = |name: &dyn Fn(usize) -> String| {
        let reference = |number| json!({ "name": format!("V{number}"), "valueFrom": { "secretKeyRef": { "name": name(number), "key": "k" } } });
        let job =
            |first: usize| json!({ "image": "i", "env": (first..first + 64).map(&reference).collect::<Vec<_>>() });
        let hooks =
            (0..32).map(|number| merged(hook("job", job(number * 64)), json!({ "name": format!("h{number}") })));
        cluster("own", json!({ "hooks": hooks.collect::<Vec<_>>() }))
    };
    chart.accepts("owner", CLUSTER, &spec(&|number| format!("{number:0>63}"))).await;
    chart.accepts("limited", CLUSTER, &spec(&|_| "own".to_owned())).await;
    let last_is_foreign = spec(&|number| if number == 2047 { "other" } else { "own" }.to_owned());
    chart.refuses("limited", CLUSTER, &last_is_foreign, "secrets/other").await;
}

/// Returns a spec fragment with each kind of external route.
fn routes() -> Value {
    let proxysql =
        json!({ "address": "proxy.invalid:6032", "secretName": "own", "writerHostgroup": 1, "readerHostgroup": 2 });
    let proxies =
        json!([{ "name": "a", "haproxy": { "address": "proxy.invalid:9999" } }, { "name": "b", "proxysql": proxysql }]);
    let dns = json!({ "server": "ns.invalid:53", "zone": "example", "tsigSecretName": "own" });
    let consul = json!({ "url": "http://consul.invalid", "secretName": "own" });
    json!({ "domain": "a.example", "otherDomains": ["b.example"], "routing": { "dns": dns, "consul": consul, "proxies": proxies } })
}

#[tokio::test]
async fn without_allowed_routes_only_the_stored_routes_are_accepted() {
    const REFUSAL: &str = "needs the chart value allowedRoutes";
    let chart = Installation::with("routes", &["routes-policy"]).await;
    let of_kind = |kind, part| if kind == FLEET { fleet(seeds(), template("own", part)) } else { cluster("own", part) };
    let is_refused = async |expected: bool| {
        let result = chart
            .try_apply("owner", CLUSTER, &of_kind(CLUSTER, merged(routes(), json!({ "domain": "c.example" }))))
            .await;
        Ok(if expected { result.is_err_and(|error| error.contains(REFUSAL)) } else { result.is_ok() })
    };
    let wait = async |expected| {
        eventually("the policy changes", Duration::from_secs(120), async || is_refused(expected).await).await.unwrap()
    };
    wait(true).await;
    for kind in [CLUSTER, FLEET] {
        for (field, route) in routes()["routing"].as_object().unwrap() {
            let one = json!({ "domain": "a.example", "routing": { field: route } });
            chart.refuses("owner", kind, &of_kind(kind, one), REFUSAL).await;
        }
        chart.accepts("owner", kind, &of_kind(kind, json!({ "routing": { "primaryService": "shop" } }))).await;
    }
    for empty in [json!(null), json!({ "proxies": null })] {
        chart.accepts("owner", FLEET, &of_kind(FLEET, json!({ "routing": empty, "otherDomains": null }))).await;
    }

    // An earlier release had no such policy.
    run("kubectl", &["delete", "validatingadmissionpolicybinding", &format!("{}-routes", chart.namespace)]).unwrap();
    wait(false).await;
    for kind in [CLUSTER, FLEET] {
        chart.send("owner", kind, &of_kind(kind, routes()), false).await.unwrap();
    }
    run("kubectl", &["apply", "-f", &chart.manifests]).unwrap();
    wait(true).await;

    let routing = |change: Value| json!({ "routing": change });
    let haproxy = |fields: Value| routing(json!({ "proxies": [{ "name": "renamed", "haproxy": fields }] }));
    let proxysql = merged(routes()["routing"]["proxies"][1].clone(), json!({ "proxysql": { "readerHostgroup": 3 } }));
    for (change, is_new) in [
        (json!({ "paused": true, "otherDomains": [] }), false),
        (routing(json!({ "dns": { "ttl": "9s" }, "consul": { "secretName": "other" } })), false),
        (haproxy(json!({ "address": "proxy.invalid:9999" })), false),
        (haproxy(json!({ "address": "proxy.invalid:9999", "server": "theirs/primary" })), true),
        (haproxy(json!({ "address": "other.invalid:9999" })), true),
        (routing(json!({ "proxies": [proxysql] })), true),
        (json!({ "otherDomains": ["b.example", "theirs.example"] }), true),
        (routing(json!({ "dns": { "name": "theirs.example" } })), true),
        (routing(json!({ "consul": { "key": "mysql/master/theirs" } })), true),
        (routing(json!({ "consul": { "datacenters": ["west"] } })), true),
    ] {
        for kind in [CLUSTER, FLEET] {
            let changed = of_kind(kind, merged(routes(), change.clone()));
            if is_new {
                chart.refuses("owner", kind, &changed, REFUSAL).await;
            } else {
                chart.accepts("owner", kind, &changed).await;
            }
        }
    }
}
