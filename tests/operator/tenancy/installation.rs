//! An operator with the service account, RBAC and admission policies of the chart, and two teams with the `edit` role.

use std::{path::Path, time::Duration};

use baton::testing::{
    folder::Folder,
    kubernetes::{Kubernetes, Operator},
    process::run,
    wait::Wait,
};
use kube::{
    Api, Client, Config,
    api::{Patch, PatchParams, PostParams},
    core::{ApiResource, DynamicObject, GroupVersionKind},
};
use serde_json::{Value, json};

use super::super::fixture::{TIMEOUT, condition, curl, free_address, root};

/// A namespace and a user who can edit it.
pub struct Team {
    /// Client for the same namespace with an administrator's permissions.
    pub admin: Kubernetes,
    editor: Client,
}

impl Team {
    async fn new(namespace: &str) -> Self {
        let admin = Kubernetes::prepare(&root().join("crds"), namespace).await.unwrap();
        admin.apply_credentials("accounts").await.unwrap();
        let user = format!("--user=editor-{namespace}");
        run("kubectl", &["-n", namespace, "create", "rolebinding", "editor", "--clusterrole=edit", &user]).unwrap();
        let mut config = Config::infer().await.unwrap();
        config.auth_info.impersonate = Some(format!("editor-{namespace}"));
        Self { admin, editor: Client::try_from(config).unwrap() }
    }

    pub fn namespace(&self) -> &str {
        self.admin.namespace()
    }

    /// Returns the editor's API for `kind`, and sets `apiVersion` and `kind` in `object`.
    fn api(&self, kind: &str, object: &mut Value) -> Api<DynamicObject> {
        let (group, version) = if kind == "Secret" { ("", "v1") } else { ("mysql.baton.dev", "v1alpha1") };
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        (object["apiVersion"], object["kind"]) = (json!(resource.api_version), json!(kind));
        Api::namespaced_with(self.editor.clone(), self.namespace(), &resource)
    }

    pub async fn apply(&self, kind: &str, name: &str, mut object: Value) {
        let api = self.api(kind, &mut object);
        object["metadata"] = json!({ "name": name });
        api.patch(name, &PatchParams::apply("editor"), &Patch::Apply(&object)).await.unwrap();
    }

    pub async fn create(&self, kind: &str, mut object: Value) {
        let api = self.api(kind, &mut object);
        match api.create(&PostParams::default(), &serde_json::from_value(object).unwrap()).await {
            // A deeply nested object is created, but this client cannot parse the response.
            Ok(_) | Err(kube::Error::SerdeError(_)) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

/// The running operator. Dropping it removes the chart's objects and the namespaces.
pub struct Installation {
    pub operator: Operator,
    pub health: String,
    pub metrics: String,
    api: String,
    namespaces: [String; 3],
    environment: Vec<String>,
    folder: Folder,
    starts: u32,
}

impl Installation {
    /// Installs the operator for the teams A and B. `proxies` are the addresses that A and B may use.
    pub async fn new(proxies: [&str; 2]) -> (Self, Team, Team) {
        let namespaces = ["baton", "a", "b"].map(|part| format!("input-tenancy-{part}-{}", std::process::id()));
        let [home, of_a, of_b] = &namespaces;
        run("kubectl", &["create", "namespace", home]).unwrap();
        let (a, b, folder) = (Team::new(of_a).await, Team::new(of_b).await, Folder::new().unwrap());
        let values = json!({ "fullnameOverride": home, "namespaces": [of_a, of_b], "crds": { "install": false },
            "allowedRoutes": { of_a: [proxies[0]], of_b: [format!("{}/told/*", proxies[1])] } });
        let mut environment = install(home, &values, &folder);
        let [health, metrics, admin, api] = [(); 4].map(|()| free_address());
        for (name, address) in [("HEALTH", &health), ("METRICS", &metrics), ("ADMIN", &admin), ("API", &api)] {
            environment.push(format!("BATON_{name}_ADDRESS={address}"));
        }
        // Use the Relaxed Lease tier, so that the operator does not lose leadership on a busy machine.
        environment.extend([format!("POD_NAMESPACE={home}"), "BATON_LEASE_TIER=Relaxed".to_owned()]);
        let operator = start(&environment, &folder, 0);
        let baton = Self { operator, health, metrics, api, namespaces, environment, folder, starts: 0 };
        let user = format!("--as=editor-{}", a.namespace());
        let may = |team: &Team| {
            run("kubectl", &["auth", "can-i", "create", "mysqlclusters", "-n", team.namespace(), &user]).is_ok()
        };
        baton.until("aggregated to the edit role", TIMEOUT, async || may(&a)).await;
        assert!(!may(&b), "A's editor has no rights in B's namespace");
        (baton, a, b)
    }

    pub fn restart(&mut self) {
        self.operator.kill().unwrap();
        self.starts += 1;
        self.operator = start(&self.environment, &self.folder, self.starts);
    }

    /// Calls the orchestrator-compatible API.
    pub fn api(&self, path: &str) -> Value {
        serde_json::from_str(&curl(&["-s", &format!("http://{}/api/{path}", self.api)]).unwrap()).unwrap()
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.operator.log()).unwrap_or_default()
    }

    fn log_tail(&self) -> String {
        self.operator.report()
    }

    pub async fn until(&self, what: &str, bound: Duration, holds: impl AsyncFn() -> bool) {
        Wait::new(what, bound).until(holds).await.unwrap_or_else(|late| panic!("{late}\n{}", self.log_tail()));
    }

    /// Waits until a condition of a cluster has `reason`.
    pub async fn condition(&self, team: &Team, name: &str, kind: &str, reason: &str) {
        let has = |object: &DynamicObject| condition(object, kind).is_some_and(|found| found["reason"] == reason);
        if let Err(error) = team.admin.wait("MysqlCluster", name, reason, TIMEOUT, has).await {
            panic!("{error}\n{}", self.log_tail());
        }
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        let objects = self.folder.path().join("objects.json");
        drop(run("kubectl", &["delete", "--wait=false", "-f", &objects.to_string_lossy()]));
        let [home, a, b] = &self.namespaces;
        drop(run("kubectl", &["delete", "--wait=false", "namespace", home, a, b]));
    }
}

fn start(environment: &[String], folder: &Folder, starts: u32) -> Operator {
    let (program, log) = (Path::new(env!("CARGO_BIN_EXE_baton")), folder.path().join(format!("operator-{starts}.log")));
    let operator = Operator::start_on(None, program, &["operator".to_owned()], environment, &log).unwrap();
    operator.restart_on_lost_lease();
    operator
}

/// Applies the chart's access control. Returns the environment of its Deployment, with the service account's kubeconfig.
fn install(home: &str, values: &Value, folder: &Folder) -> Vec<String> {
    let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
    std::fs::write(path("values.json"), values.to_string()).unwrap();
    let chart = root().join("charts/baton");
    let rendered = run("helm", &["template", home, &chart.to_string_lossy(), "-n", home, "-f", &path("values.json")]);
    let (mut items, mut environment) = (Vec::new(), Vec::new());
    for document in rendered.unwrap().split("\n---\n").filter(|document| document.contains("kind:")) {
        let mut object: Value = serde_saphyr::from_str(document).unwrap();
        let kind = object["kind"].as_str().unwrap().to_owned();
        if kind == "Deployment" {
            let variables = object["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap();
            let assignment = |it: &Value| Some(format!("{}={}", it["name"].as_str()?, it["value"].as_str()?));
            environment.extend(variables.iter().filter_map(assignment));
        } else if kind == "ValidatingAdmissionPolicyBinding" {
            // Restrict the policy to this test's namespaces, because other tests share the API server.
            let ours =
                json!({ "key": "kubernetes.io/metadata.name", "operator": "In", "values": values["namespaces"] });
            object["spec"]["matchResources"]["namespaceSelector"] = json!({ "matchExpressions": [ours] });
        }
        if ["ServiceAccount", "Role", "Admission"].iter().any(|part| kind.contains(part)) {
            items.push(object);
        }
    }
    std::fs::write(path("objects.json"), json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())
        .unwrap();
    run("kubectl", &["apply", "-f", &path("objects.json")]).unwrap();
    let (config, token) = (path("kubeconfig"), run("kubectl", &["-n", home, "create", "token", home]).unwrap());
    std::fs::write(&config, run("kubectl", &["config", "view", "--raw", "--minify"]).unwrap()).unwrap();
    let token = format!("--token={}", token.trim());
    run("kubectl", &["--kubeconfig", &config, "config", "set-credentials", "operator", &token]).unwrap();
    run("kubectl", &["--kubeconfig", &config, "config", "set-context", "--current", "--user=operator"]).unwrap();
    environment.push(format!("KUBECONFIG={config}"));
    environment
}
