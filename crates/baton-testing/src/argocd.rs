//! Runs a real Argo CD that syncs a namespace from a Git repository. It uses the example Application and the health
//! checks in `manifests/gitops/argocd`.

use std::{fs, io, path::Path};

use serde_json::{Value, json};

use super::{
    conda,
    folder::Folder,
    process::{Process, run},
    servers::FixtureError,
    topology::free_port,
};

/// Name of the example Application that manages MysqlClusters.
const APPLICATION: &str = "mysql-clusters";

/// A running Argo CD with one Application. Stops when dropped.
#[derive(Debug)]
pub struct ArgoCd {
    /// Namespace of Argo CD's own objects.
    namespace: String,
    folder: Folder,
    processes: Vec<Process>,
}

fn kubectl(args: &[&str]) -> Result<String, FixtureError> {
    Ok(run("kubectl", args)?)
}

fn unfit(what: &impl ToString) -> FixtureError {
    FixtureError::Unfit(what.to_string())
}

/// Parses a multi-document YAML text.
fn objects(text: &str) -> Result<Vec<Value>, FixtureError> {
    text.split("\n---\n").map(|one| serde_saphyr::from_str(one).map_err(|error| unfit(&error))).collect()
}

/// Returns a minimal CRD for an Argo CD kind, without field schemas.
fn definition(kind: &str) -> Value {
    let singular = kind.to_lowercase();
    let plural = format!("{singular}s");
    let names = json!({ "kind": kind, "listKind": format!("{kind}List"), "plural": plural, "singular": singular });
    let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    let version = json!({ "name": "v1alpha1", "served": true, "storage": true, "schema": schema });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.argoproj.io") },
        "spec": { "group": "argoproj.io", "names": names, "scope": "Namespaced", "versions": [version] }
    })
}

/// Returns the Secret that registers the cluster in `KUBECONFIG` with Argo CD, restricted to the namespace `kept`.
fn cluster(kept: &str) -> Result<Value, FixtureError> {
    let config = kubectl(&["config", "view", "--minify", "--raw", "--flatten", "--output=json"])?;
    let config: Value = serde_json::from_str(&config).map_err(|error| unfit(&error))?;
    let (cluster, user) = (&config["clusters"][0]["cluster"], &config["users"][0]["user"]);
    let tls = json!({
        "caData": cluster["certificate-authority-data"], "certData": user["client-certificate-data"],
        "keyData": user["client-key-data"]
    });
    let access = json!({ "tlsClientConfig": tls }).to_string();
    Ok(json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "name": "here", "labels": { "argocd.argoproj.io/secret-type": "cluster" } },
        "stringData": { "name": "here", "server": cluster["server"], "namespaces": kept, "config": access }
    }))
}

impl ArgoCd {
    /// Starts an Argo CD that syncs `namespace` from the `clusters` directory of a new repository. Returns `None` if
    /// micromamba, which installs Argo CD, is not available.
    ///
    /// # Errors
    /// Fails if Argo CD cannot be installed or does not start.
    pub fn start(namespace: &str) -> Result<Option<Self>, FixtureError> {
        let Some((program, redis)) = conda::program("argocd")?.zip(conda::program("redis-server")?) else {
            return Ok(None);
        };
        let mut argo = Self { namespace: format!("{namespace}-argocd"), folder: Folder::new()?, processes: Vec::new() };
        argo.repository()?;
        argo.configure(namespace)?;
        let [cache, repository, metrics, others] =
            [free_port()?, free_port()?, free_port()?, free_port()?].map(|addr| addr.port().to_string());
        let (cache_addr, repository_addr) = (format!("127.0.0.1:{cache}"), format!("127.0.0.1:{repository}"));
        let home = argo.folder.path().to_string_lossy().into_owned();
        let start = |name: &str, args: &[&str]| -> io::Result<Process> {
            let environment =
                [format!("ARGOCD_BINARY_NAME={name}"), format!("TMPDIR={home}"), "ARGOCD_GPG_ENABLED=false".to_owned()];
            let args = environment.into_iter().chain(args.iter().map(|arg| (*arg).to_owned())).collect::<Vec<_>>();
            Process::start("env", &args, &argo.folder.path().join(name))
        };
        let processes = [
            start("redis", &[&redis, "--port", &cache, "--dir", &home, "--save", ""])?,
            start(
                "argocd-repo-server",
                &[&program, "--disable-tls", "--port", &repository, "--metrics-port", &metrics, "--redis", &cache_addr],
            )?,
            start(
                "argocd-application-controller",
                &[
                    &program,
                    "--namespace",
                    &argo.namespace,
                    "--repo-server",
                    &repository_addr,
                    "--repo-server-plaintext",
                    "--redis",
                    &cache_addr,
                    "--metrics-port",
                    &others,
                ],
            )?,
        ];
        argo.processes.extend(processes);
        Ok(Some(argo))
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_string_lossy().into_owned()
    }

    fn git(&self, args: &[&str]) -> Result<(), FixtureError> {
        let who = ["-C", &self.path("work"), "-c", "user.name=owner", "-c", "user.email=owner@example.org"];
        run("git", &[&who, args].concat())?;
        Ok(())
    }

    fn repository(&self) -> Result<(), FixtureError> {
        let (bare, work) = (self.path("repository"), self.path("work"));
        run("git", &["init", "--quiet", "--bare", "--initial-branch=main", &bare])?;
        run("git", &["clone", "--quiet", &bare, &work])?;
        fs::create_dir(Path::new(&work).join("clusters"))?;
        self.commit("README.md", "Clusters of this namespace.")
    }

    fn apply(&self, object: &Value) -> Result<(), FixtureError> {
        let file = self.path("object.json");
        fs::write(&file, object.to_string())?;
        kubectl(&["--namespace", &self.namespace, "apply", "--server-side", "--force-conflicts", "--filename", &file])?;
        Ok(())
    }

    fn configure(&self, kept: &str) -> Result<(), FixtureError> {
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../manifests/gitops/argocd");
        for kind in ["Application", "AppProject", "ApplicationSet"] {
            self.apply(&definition(kind))?;
        }
        kubectl(&[
            "wait",
            "--for=condition=Established",
            "--timeout=20s",
            "crd/applications.argoproj.io",
            "crd/appprojects.argoproj.io",
        ])?;
        self.apply(&json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": self.namespace } }))?;
        let part = json!({ "app.kubernetes.io/part-of": "argocd" });
        let mut settings = objects(&kubectl(&["kustomize", &examples.to_string_lossy()])?)?;
        for object in &mut settings {
            object["metadata"]["namespace"] = json!(self.namespace);
            object["metadata"]["labels"] = part.clone();
            self.apply(object)?;
        }
        self.apply(
            &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "argocd-secret", "labels": part } }),
        )?;
        let all = json!([{ "group": "*", "kind": "*" }]);
        let spec = json!({ "sourceRepos": ["*"], "destinations": [{ "namespace": "*", "server": "*" }], "clusterResourceWhitelist": all });
        self.apply(&json!({ "apiVersion": "argoproj.io/v1alpha1", "kind": "AppProject", "metadata": { "name": "default" }, "spec": spec }))?;
        let cluster = cluster(kept)?;
        self.apply(&cluster)?;
        let mut applications = objects(&fs::read_to_string(examples.join("applications.yaml"))?)?;
        let example = applications.iter_mut().find(|it| it["metadata"]["name"] == APPLICATION);
        let example = example.ok_or_else(|| unfit(&"applications.yaml has no Application named mysql-clusters"))?;
        example["metadata"]["namespace"] = json!(self.namespace);
        example["spec"]["source"]["repoURL"] = json!(format!("file://{}", self.path("repository")));
        example["spec"]["destination"] = json!({ "server": cluster["stringData"]["server"], "namespace": kept });
        self.apply(example)
    }

    /// Commits and pushes a file in the `clusters` directory.
    ///
    /// # Errors
    /// Fails if a Git command fails.
    pub fn commit(&self, file: &str, text: &str) -> Result<(), FixtureError> {
        fs::write(Path::new(&self.path("work")).join("clusters").join(file), text)?;
        self.git(&["add", "--all"])?;
        self.git(&["commit", "--quiet", "--message", "Change"])?;
        self.git(&["push", "--quiet", "origin", "HEAD:main"])
    }

    /// Triggers an immediate refresh of the Application, as a webhook does.
    pub fn refresh(&self) -> Result<(), FixtureError> {
        let note = "argocd.argoproj.io/refresh=normal";
        kubectl(&["--namespace", &self.namespace, "annotate", "--overwrite", "application", APPLICATION, note])?;
        Ok(())
    }

    /// Returns the Application's sync status, health status and number of syncs, for example `Synced Healthy 1`.
    pub fn state(&self) -> Result<String, FixtureError> {
        let found = kubectl(&["--namespace", &self.namespace, "get", "application", APPLICATION, "--output=json"])?;
        let found: Value = serde_json::from_str(&found).map_err(|error| unfit(&error))?;
        let text = |path: &str| found.pointer(path).and_then(Value::as_str).unwrap_or("-").to_owned();
        let changes = found.pointer("/status/history").and_then(Value::as_array).map_or(0, Vec::len);
        Ok(format!("{} {} {changes}", text("/status/sync/status"), text("/status/health/status")))
    }
}
