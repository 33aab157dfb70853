//! Tests the chart's roles and admission policies for `spec.instances`, backups, the proxy, `MysqlUser` and `MysqlDatabase`.

use std::{path::Path, time::Duration};

use baton::testing::{folder::Folder, kubernetes::Kubernetes, process::run, topology::eventually};
use serde_json::{Value, json};

const CLUSTER: &str = "MysqlCluster";
const FLEET: &str = "MysqlFleet";
const USER: &str = "MysqlUser";
const DATABASE: &str = "MysqlDatabase";
const NEEDS_PODS: &str = "requires permission to create pods";
const NEEDS_ACCOUNT: &str = "secrets/shop-operator";
const DEADLINE: Duration = Duration::from_secs(120);

/// A chart release for one new namespace. All test users have the roles `baton-view` and `baton-edit` there, and:
///
/// - `editor`: nothing else.
/// - `reader`: get the Secrets and pod templates named `own` and `shop-operator`.
/// - `creator`: create pods, and get the Secret `own`.
/// - `owner`: the permissions of both, and the role `baton-data`.
/// - `admin`: create pods, get all Secrets, and the role `baton-data`.
struct Release {
    namespace: String,
    folder: Folder,
}

impl Release {
    async fn new(name: &str) -> Self {
        let namespace = format!("baton-{name}-{}", std::process::id());
        Kubernetes::prepare(&Path::new(env!("CARGO_MANIFEST_DIR")).join("crds"), &namespace).await.unwrap();
        let this = Self { namespace, folder: Folder::new().unwrap() };
        let named = "--verb=get --resource=secrets,podtemplates --resource-name=own --resource-name=shop-operator";
        for (role, rule, users) in [
            ("pods", "--verb=create --resource=pods", "creator owner admin"),
            ("own", "--verb=get --resource=secrets --resource-name=own", "creator"),
            ("named", named, "reader owner"),
            ("secrets", "--verb=get --resource=secrets", "admin"),
        ] {
            this.kubectl(&format!("create role {role} {rule}")).unwrap();
            this.bind("role", role, users);
        }
        let all = "editor reader creator owner admin";
        for (role, users) in [("view", all), ("edit", all), ("data", "owner admin")] {
            this.bind("clusterrole", &format!("{}-{role}", this.namespace), users);
        }
        this.install(true);
        let enforced = async || {
            Ok(this.is_refused("reader", CLUSTER, &instances(json!({})), NEEDS_PODS)
                && this.is_refused("creator", CLUSTER, &instances(json!({})), NEEDS_ACCOUNT)
                && this.is_refused("owner", USER, &in_shop(json!({})), "secrets/shop"))
        };
        eventually("the policies are enforced", DEADLINE, enforced).await.unwrap();
        this
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_string_lossy().into_owned()
    }

    fn kubectl(&self, command: &str) -> Result<String, String> {
        let args: Vec<_> = ["--namespace", self.namespace.as_str()].into_iter().chain(command.split(' ')).collect();
        run("kubectl", &args).map_err(|error| error.to_string())
    }

    fn bind(&self, kind: &str, role: &str, users: &str) {
        let users = users.replace(' ', " --user=");
        self.kubectl(&format!("create rolebinding {role} --{kind}={role} --user={users}")).unwrap();
    }

    /// Installs or upgrades the roles for people and the policies, with instances, backups, users and the proxy all on or all off.
    fn install(&self, enabled: bool) {
        let namespace = self.namespace.as_str();
        let values = format!(
            "namespaces={{{namespace}}},instances.enabled={enabled},backups.enabled={enabled},users.enabled={enabled},proxy.enabled={enabled}"
        );
        let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/charts/baton");
        let templates =
            ["rbac-people", "instances-policy", "backups-policy", "proxy-policy", "users-policy", "references-policy"];
        let templates = templates.map(|name| format!("--show-only=templates/{name}.yaml"));
        let mut args = vec!["template", namespace, chart, "--namespace", namespace, "--set", &values];
        args.extend(templates.iter().map(String::as_str));
        std::fs::write(self.path("chart.yaml"), run("helm", &args).unwrap()).unwrap();
        run("kubectl", &["apply", "-f", &self.path("chart.yaml")]).unwrap();
    }

    /// Applies the object `shop` as `user`. The error contains the API server's message.
    fn apply(&self, user: &str, kind: &str, spec: &Value, dry_run: &str) -> Result<(), String> {
        let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind,
            "metadata": { "name": "shop", "namespace": self.namespace }, "spec": spec });
        let (file, user, dry_run) = (self.path("object.json"), format!("--as={user}"), format!("--dry-run={dry_run}"));
        std::fs::write(&file, object.to_string()).unwrap();
        let args = ["apply", "--server-side", "--force-conflicts", &user, &dry_run, "-f", &file];
        run("kubectl", &args).map(drop).map_err(|error| error.to_string())
    }

    fn create(&self, kind: &str, spec: &Value) {
        self.apply("admin", kind, spec, "none").unwrap();
    }

    fn is_refused(&self, user: &str, kind: &str, spec: &Value, message: &str) -> bool {
        self.apply(user, kind, spec, "server").is_err_and(|error| error.contains(message))
    }

    fn accepts(&self, user: &str, kind: &str, spec: &Value) {
        assert_eq!(self.apply(user, kind, spec, "server"), Ok(()), "{user}: {spec}");
    }

    fn refuses(&self, user: &str, kind: &str, spec: &Value, message: &str) {
        let result = self.apply(user, kind, spec, "server");
        assert!(result.as_ref().is_err_and(|error| error.contains(message)), "{user}: {spec}: {result:?}");
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        drop(run("kubectl", &["delete", "--wait=false", "-f", &self.path("chart.yaml")]));
        drop(run("kubectl", &["delete", "--wait=false", "namespace", &self.namespace]));
    }
}

/// Adds or replaces top-level fields.
fn with(mut base: Value, fields: Value) -> Value {
    let Value::Object(fields) = fields else { panic!("not an object: {fields}") };
    base.as_object_mut().unwrap().extend(fields);
    base
}

fn instances(fields: Value) -> Value {
    json!({ "instances": with(json!({ "image": "mysql:8.4", "storage": { "size": "1Gi" } }), fields) })
}

fn fleet(host: &str, template: Value) -> Value {
    json!({ "source": { "seeds": [{ "name": "a", "host": host }] },
        "template": with(json!({ "credentials": { "secretName": "own" } }), template) })
}

fn in_shop(fields: Value) -> Value {
    with(json!({ "clusterName": "shop" }), fields)
}

#[tokio::test]
async fn changing_instances_requires_permission_to_create_pods_but_scaling_does_not() {
    let chart = Release::new("pods").await;
    let restore = in_shop(json!({ "restoreOnly": { "database": "payroll", "into": "own" } }));
    chart.refuses("editor", "MysqlBackup", &restore, NEEDS_PODS);
    chart.accepts("creator", "MysqlBackup", &restore);
    chart.accepts("editor", "MysqlBackup", &in_shop(json!({})));
    chart.accepts("owner", CLUSTER, &instances(json!({})));
    for (field, resource) in [("podTemplateName", "podtemplates"), ("certificateSecretName", "secrets")] {
        chart.refuses("owner", CLUSTER, &instances(json!({ field: "other" })), &format!("{resource}/other"));
        chart.accepts("owner", CLUSTER, &instances(json!({ field: "own" })));
    }

    let config = json!({ "config": { "max_connections": 500 } });
    let changed = |fields: Value| instances(with(config.clone(), fields));
    chart.create(CLUSTER, &changed(json!({})));
    chart.accepts("editor", CLUSTER, &with(changed(json!({ "count": 5, "stopped": true })), json!({ "paused": true })));
    for spec in [
        instances(json!({})),
        changed(json!({ "config": { "max_connections": 501 } })),
        changed(json!({ "count": 5, "image": "mine" })),
        changed(json!({ "podTemplateName": "own" })),
        changed(json!({ "storage": { "size": "1Gi", "whenDeleted": "Delete" } })),
    ] {
        chart.refuses("reader", CLUSTER, &spec, NEEDS_PODS);
        chart.refuses("creator", CLUSTER, &spec, NEEDS_ACCOUNT);
    }
    chart.kubectl("scale mysqlcluster shop --replicas=5 --as=editor").unwrap();
}

#[tokio::test]
async fn built_in_roles_edit_and_admin_can_use_a_pod_template() {
    let chart = Release::new("built-in").await;
    let template = json!({ "apiVersion": "v1", "kind": "PodTemplate", "metadata": { "name": "pods" },
        "template": { "spec": { "containers": [{ "name": "mysql", "image": "mysql" }] } } });
    std::fs::write(chart.path("template.json"), template.to_string()).unwrap();
    let create =
        |user: &str| chart.kubectl(&format!("create --dry-run=server --as={user} -f {}", chart.path("template.json")));
    let backup = json!({ "backup": { "volume": { "claimName": "data" }, "serviceAccountName": "cloud" } });
    let spec = with(instances(json!({ "podTemplateName": "pods", "certificateSecretName": "tls" })), backup);
    for (role, user) in [("edit", "developer"), ("admin", "lead")] {
        chart.bind("clusterrole", role, user);
        let allowed = async || Ok(chart.apply(user, CLUSTER, &spec, "server").is_ok());
        eventually("the chart's roles are aggregated", DEADLINE, allowed).await.unwrap();
        create(user).unwrap();
    }
    assert!(create("editor").is_err_and(|error| error.contains("forbidden")), "baton-edit alone must not allow it");
}

#[tokio::test]
async fn generated_account_is_protected_like_a_named_one() {
    let chart = Release::new("generated").await;
    let stopped = instances(json!({ "stopped": true }));
    let outside = json!({ "servers": [{ "host": "mine.invalid" }], "credentials": { "secretName": "own" } });
    chart.accepts("creator", CLUSTER, &outside);
    chart.create(CLUSTER, &stopped);
    let query = json!({ "queries": { "serverAlias": "SELECT 1" } });
    for spec in [with(stopped.clone(), query), with(stopped, outside.clone()), outside] {
        chart.refuses("creator", CLUSTER, &spec, NEEDS_ACCOUNT);
        chart.accepts("reader", CLUSTER, &spec);
    }
}

#[tokio::test]
async fn instances_in_a_fleet_template_are_checked() {
    let chart = Release::new("template").await;
    let shops = |fields: Value| fleet("db-1.invalid", instances(fields));
    chart.create(FLEET, &fleet("first.invalid", json!({})));
    chart.accepts("reader", FLEET, &fleet("db-1.invalid", json!({ "instances": null })));
    chart.refuses("owner", FLEET, &shops(json!({})), "secrets/*");
    chart.create(FLEET, &shops(json!({})));
    chart.accepts("editor", FLEET, &shops(json!({ "count": 5 })));

    chart.kubectl("delete rolebinding pods").unwrap();
    let revoked = async || Ok(chart.is_refused("admin", FLEET, &shops(json!({ "image": "mine" })), NEEDS_PODS));
    eventually("a new image is refused", DEADLINE, revoked).await.unwrap();
    chart.refuses("admin", FLEET, &fleet("mine.invalid", instances(json!({}))), NEEDS_PODS);
}

#[tokio::test]
async fn user_requires_the_data_role_and_access_to_its_secret() {
    let chart = Release::new("accounts").await;
    let own = in_shop(json!({ "secretName": "own" }));
    for (kind, spec) in [(USER, &own), (DATABASE, &in_shop(json!({})))] {
        chart.refuses("reader", kind, spec, "cannot patch");
        chart.accepts("owner", kind, spec);
    }
    chart.refuses("owner", USER, &in_shop(json!({ "secretName": "other" })), "secrets/other");
    chart.create(USER, &in_shop(json!({})));
    chart.refuses("owner", USER, &in_shop(json!({ "adopt": true })), "secrets/shop");
    chart.kubectl("label mysqluser shop team=a --as=owner").unwrap();
}

#[tokio::test]
async fn disabled_features_are_refused_but_existing_objects_can_be_stopped_and_deleted() {
    let chart = Release::new("disabled").await;
    chart.create(CLUSTER, &instances(json!({})));
    chart.create(USER, &in_shop(json!({})));
    chart.install(false);
    let refused = async || {
        Ok(chart.is_refused("admin", CLUSTER, &instances(json!({ "image": "mine" })), "instances.enabled=true")
            && chart.is_refused("admin", DATABASE, &in_shop(json!({})), "users.enabled=true"))
    };
    eventually("the new policies are enforced", DEADLINE, refused).await.unwrap();
    chart.refuses("admin", FLEET, &fleet("db-1.invalid", instances(json!({}))), "instances.enabled=true");
    chart.refuses("admin", USER, &in_shop(json!({ "adopt": true })), "users.enabled=true");
    chart.accepts("editor", CLUSTER, &instances(json!({ "stopped": true })));
    chart.kubectl("label mysqluser shop team=a --as=admin").unwrap();
    chart.kubectl("delete mysqluser,mysqlcluster shop --wait=false --as=admin").unwrap();
}

#[tokio::test]
async fn repository_needs_permission_for_pods_and_for_everything_that_it_names() {
    let release = Release::new("backups").await;
    let s3 = |secret: &str| json!({ "s3": { "bucket": "backups", "secretName": secret }, "encryption": { "secretName": "own" } });
    let backup = |repository: Value| with(instances(json!({})), json!({ "backup": repository }));
    release.refuses("owner", CLUSTER, &with(instances(json!({})), json!({ "restore": s3("other") })), "secrets/other");
    release.create(CLUSTER, &instances(json!({})));
    let enforced = async || Ok(release.is_refused("reader", CLUSTER, &backup(s3("own")), NEEDS_PODS));
    eventually("the policy is enforced", DEADLINE, enforced).await.unwrap();
    release.accepts("owner", CLUSTER, &backup(s3("own")));
    release.refuses("creator", CLUSTER, &backup(s3("own")), NEEDS_ACCOUNT);
    for (repository, reference) in [
        (s3("other"), "secrets/other"),
        (with(s3("own"), json!({ "encryption": { "secretName": "key" } })), "secrets/key"),
        (with(s3("own"), json!({ "serviceAccountName": "cloud" })), "serviceaccounts/cloud"),
        (json!({ "volume": { "claimName": "data" } }), "persistentvolumeclaims/data"),
    ] {
        release.refuses("owner", CLUSTER, &backup(repository), reference);
    }
    release.refuses("admin", CLUSTER, &with(instances(json!({})), json!({ "restore": s3("own") })), "cannot be added");
    release.accepts("editor", "MysqlBackup", &in_shop(json!({})));
}

#[tokio::test]
async fn proxy_needs_permission_for_pods_and_for_its_secrets() {
    let release = Release::new("proxy").await;
    let servers = json!({ "servers": [{ "host": "192.0.2.1" }], "credentials": { "secretName": "own" } });
    let proxied =
        |proxy: Value| with(servers.clone(), json!({ "routing": { "primaryService": "shop", "proxy": proxy } }));
    let enforced = async || Ok(release.is_refused("reader", CLUSTER, &proxied(json!({})), NEEDS_PODS));
    eventually("the policy is enforced", DEADLINE, enforced).await.unwrap();
    release.accepts("creator", CLUSTER, &proxied(json!({ "accountSecretNames": ["own"] })));
    for proxy in [json!({ "accountSecretNames": ["own", "other"] }), json!({ "certificateSecretName": "other" })] {
        release.refuses("creator", CLUSTER, &proxied(proxy), "secrets/other");
    }
    let without_service = with(servers.clone(), json!({ "routing": { "proxy": {} } }));
    release.refuses("admin", CLUSTER, &without_service, "requires routing.primaryService");
}
