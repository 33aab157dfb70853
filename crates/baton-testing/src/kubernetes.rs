//! Runs the operator as a child process against a real API server and manages the objects that it works on. Objects are
//! plain JSON, as a user would write them, so that a mistake in the operator's Rust types cannot go unnoticed.

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    thread,
    time::Duration,
};

use baton_core::model::id::ServerAddr;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams},
    core::{ApiResource, DynamicObject, GroupVersionKind},
};
use serde_json::{Value, json};
use sha2::{Digest, Sha224};

use super::{network::Host, process::Process, revisions::Revisions, wait::Wait};

/// API group of Baton's resources.
const GROUP: &str = "mysql.baton.dev";
/// Timeout for the API server to start serving a new CRD.
const SERVED_DEADLINE: Duration = Duration::from_secs(120);
/// Label with the checksum of the file from which a CRD was installed.
const CHECKSUM_LABEL: &str = "tests.baton.dev/checksum";
/// Field manager of the objects that tests apply.
const FIELD_MANAGER: &str = "baton-tests";
/// Exit code of an operator that has lost its Lease.
const LOST_LEASE: i32 = 3;
/// Number of log lines in a failure message.
const REPORTED_LINES: usize = 40;

/// Error from the API server or the operator process.
#[derive(Debug, thiserror::Error)]
pub enum KubernetesError {
    /// A file or process operation failed.
    #[error("failed to {what}")]
    Io {
        /// The attempted operation.
        what: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The API server rejected a request or was unreachable.
    #[error("failed to {what}")]
    Api {
        /// The attempted operation.
        what: String,
        /// The underlying error.
        #[source]
        source: Box<kube::Error>,
    },
    /// A file is not a valid Kubernetes object, or an expected object is missing.
    #[error("{0}")]
    Object(String),
    /// A wait timed out.
    #[error("timed out after {seconds} s waiting for {what}; status: {status}")]
    Late {
        /// The expected state that was not reached.
        what: String,
        /// Timeout in seconds.
        seconds: u64,
        /// Last observed status of the object.
        status: Value,
    },
}

/// Client for one namespace of a real API server.
#[derive(Clone)]
pub struct Kubernetes {
    client: Client,
    namespace: String,
}

impl std::fmt::Debug for Kubernetes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Kubernetes").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl Kubernetes {
    /// Connects to the cluster in `KUBECONFIG`, installs the CRDs in the directory `crds` and creates `namespace`.
    ///
    /// # Errors
    /// Fails if the API server is unreachable or rejects a request.
    pub async fn prepare(crds: &Path, namespace: &str) -> Result<Self, KubernetesError> {
        let client =
            Client::try_default().await.map_err(|source| api("connect to the API server in KUBECONFIG", source))?;
        let kubernetes = Self { client, namespace: namespace.to_owned() };
        let found = std::fs::read_dir(crds).map_err(|source| read_error(crds, source))?;
        for path in found.flatten().map(|entry| entry.path()) {
            let text = std::fs::read_to_string(&path).map_err(|source| read_error(&path, source))?;
            let checksum = data_encoding::HEXLOWER.encode(&Sha224::digest(&text));
            if !kubernetes.has_definition(&checksum).await? {
                let mut definition: Value = serde_saphyr::from_str(&text)
                    .map_err(|error| KubernetesError::Object(format!("invalid CRD file: {error}")))?;
                definition["metadata"]["labels"][CHECKSUM_LABEL] = checksum.into();
                kubernetes.apply_global("apiextensions.k8s.io", "CustomResourceDefinition", definition).await?;
            }
        }
        let object = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
        kubernetes.apply_global("", "Namespace", object).await?;
        kubernetes.served("MysqlCluster").await?;
        kubernetes.served("MysqlFailover").await?;
        kubernetes.served("MysqlSwitchover").await?;
        kubernetes.served("MysqlOperation").await?;
        kubernetes.served("MysqlRegistration").await?;
        kubernetes.served("MysqlUser").await?;
        kubernetes.served("MysqlDatabase").await?;
        kubernetes.served("MysqlBackup").await?;
        kubernetes.served("MysqlBackupSchedule").await?;
        Ok(kubernetes)
    }

    /// Checks whether an earlier test installed this definition. Applying one is expensive: the API server compiles its
    /// CEL rules each time.
    async fn has_definition(&self, checksum: &str) -> Result<bool, KubernetesError> {
        let definitions = Api::<CustomResourceDefinition>::all(self.client.clone());
        let selector = ListParams::default().labels(&format!("{CHECKSUM_LABEL}={checksum}"));
        let found = definitions.list_metadata(&selector).await.map_err(|source| api("list the CRDs", source))?;
        Ok(!found.items.is_empty())
    }

    async fn served(&self, kind: &str) -> Result<(), KubernetesError> {
        let listed = async || self.list(kind).await.map(drop).map_err(|error| format!("{error:?}"));
        let served = Wait::new(&format!("{kind} to be served"), SERVED_DEADLINE).until(listed).await;
        served.map_err(|late| KubernetesError::Object(late.to_string()))
    }

    async fn apply_global(&self, group: &str, kind: &str, object: Value) -> Result<(), KubernetesError> {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
        self.patch(&Api::all_with(self.client.clone(), &resource), object).await
    }

    fn api(&self, kind: &str) -> Api<DynamicObject> {
        let resource = match kind {
            "Secret" | "PersistentVolumeClaim" | "Pod" => ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", kind)),
            "Job" => ApiResource::from_gvk(&GroupVersionKind::gvk("batch", "v1", kind)),
            "Event" => ApiResource::from_gvk(&GroupVersionKind::gvk("events.k8s.io", "v1", kind)),
            "EndpointSlice" => ApiResource::from_gvk(&GroupVersionKind::gvk("discovery.k8s.io", "v1", kind)),
            "Lease" => ApiResource::from_gvk(&GroupVersionKind::gvk("coordination.k8s.io", "v1", kind)),
            _ => ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, "v1alpha1", kind)),
        };
        Api::namespaced_with(self.client.clone(), &self.namespace, &resource)
    }

    async fn patch(&self, api: &Api<DynamicObject>, object: Value) -> Result<(), KubernetesError> {
        let name = object.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default().to_owned();
        let params = PatchParams::apply(FIELD_MANAGER).force();
        let applied = api.patch(&name, &params, &Patch::Apply(&object)).await;
        applied.map(drop).map_err(|source| self::api(&format!("apply {name}"), source))
    }

    /// Applies the Secret `name` with the MySQL accounts of the fixtures.
    pub async fn apply_credentials(&self, name: &str) -> Result<(), KubernetesError> {
        let data = json!({"username": "baton", "password": "baton",
            "replication-username": "repl", "replication-password": "repl"});
        let object = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data});
        self.patch(&self.api("Secret"), object).await
    }

    /// Applies a `MysqlCluster` that lists `servers`. The fields of `more` are added to its spec.
    pub async fn apply_cluster(
        &self,
        name: &str,
        servers: &[ServerAddr],
        secret: &str,
        more: &Value,
    ) -> Result<(), KubernetesError> {
        let servers: Vec<Value> =
            servers.iter().map(|addr| json!({"host": addr.host(), "port": addr.port()})).collect();
        let mut spec = json!({"servers": servers, "credentials": {"secretName": secret}});
        if let (Some(spec), Some(more)) = (spec.as_object_mut(), more.as_object()) {
            spec.extend(more.clone());
        }
        let object = json!({"apiVersion": format!("{GROUP}/v1alpha1"), "kind": "MysqlCluster",
            "metadata": {"name": name}, "spec": spec});
        self.patch(&self.api("MysqlCluster"), object).await
    }

    /// Applies an object of a Baton kind or of one of the built-in kinds that this client supports.
    pub async fn apply(&self, kind: &str, object: Value) -> Result<(), KubernetesError> {
        self.patch(&self.api(kind), object).await
    }

    /// Returns the object `name` of `kind`, if it exists.
    pub async fn get(&self, kind: &str, name: &str) -> Result<Option<DynamicObject>, KubernetesError> {
        self.api(kind).get_opt(name).await.map_err(|source| api(&format!("read {name}"), source))
    }

    /// Returns the namespace.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the underlying client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Lists the objects of `kind` in the namespace.
    pub async fn list(&self, kind: &str) -> Result<Vec<DynamicObject>, KubernetesError> {
        let list = self.api(kind).list(&ListParams::default()).await;
        list.map(|list| list.items).map_err(|source| api(&format!("list {kind}"), source))
    }

    /// Polls the object `name` of `kind` until `accept` returns true for it, and returns the object.
    ///
    /// # Errors
    /// Returns [`KubernetesError::Late`] with the last status after `bound`.
    pub async fn wait(
        &self,
        kind: &str,
        name: &str,
        what: &str,
        bound: Duration,
        accept: impl Fn(&DynamicObject) -> bool,
    ) -> Result<DynamicObject, KubernetesError> {
        let what = format!("{kind} {name} to be {what}");
        let mut status = Value::Null;
        let ended = async || {
            let found = self.get(kind, name).await.transpose()?;
            let Ok(object) = &found else { return Some(found) };
            status = object.data["status"].clone();
            accept(object).then_some(found)
        };
        let waited = Wait::new(&what, bound).until(ended).await;
        waited.map_err(|_| KubernetesError::Late { what, seconds: bound.as_secs(), status })?
    }

    /// Starts to record the revisions of the object `name` of `kind`.
    pub async fn revisions(&self, kind: &str, name: &str) -> io::Result<Revisions> {
        Revisions::record(self.api(kind), name).await
    }

    /// Formats the conditions and analyses of cluster `name` as one line, for failure messages.
    pub async fn state_of(&self, name: &str) -> String {
        let found = self.api("MysqlCluster").get_opt(name).await.ok().flatten();
        let part = |pointer| found.as_ref().and_then(|object| object.data.pointer(pointer)).unwrap_or(&Value::Null);
        let conditions = part("/status/conditions").as_array().cloned().unwrap_or_default();
        let message = |condition: &Value| {
            let text = |key: &str| condition.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
            format!("{}={} ({})", text("type"), text("status"), text("message"))
        };
        let conditions: Vec<_> = conditions.iter().map(message).collect();
        format!("conditions: {}; analyses: {}", conditions.join(", "), part("/status/analyses"))
    }

    /// Returns the newest MysqlFailover of cluster `name`.
    pub async fn failover_of(&self, name: &str) -> Result<Option<DynamicObject>, KubernetesError> {
        let of_cluster = |object: &DynamicObject| {
            object.data.pointer("/spec/clusterName").and_then(Value::as_str).is_some_and(|cluster| cluster == name)
        };
        let records = self.list("MysqlFailover").await?;
        Ok(records.into_iter().filter(of_cluster).max_by_key(ResourceExt::creation_timestamp))
    }

    /// Deletes all objects of `kind` in the namespace, such as leftovers from an earlier run.
    ///
    /// # Errors
    /// Fails if an API request fails.
    pub async fn clear(&self, kind: &str) -> Result<(), KubernetesError> {
        for object in self.list(kind).await? {
            self.delete(kind, object.metadata.name.as_deref().unwrap_or_default()).await?;
        }
        Ok(())
    }

    /// Deletes a `MysqlCluster`, and waits until the operator has restored its servers' settings.
    ///
    /// # Errors
    /// Fails if an API request fails, or if the object stays.
    pub async fn remove_cluster(&self, name: &str) -> Result<(), KubernetesError> {
        self.delete("MysqlCluster", name).await?;
        let is_gone = async || self.get("MysqlCluster", name).await.is_ok_and(|found| found.is_none());
        let gone = Wait::new(&format!("{name} to be deleted"), SERVED_DEADLINE).until(is_gone).await;
        gone.map_err(|late| KubernetesError::Object(late.to_string()))
    }

    /// Deletes an object if it exists.
    pub async fn delete(&self, kind: &str, name: &str) -> Result<(), KubernetesError> {
        match self.api(kind).delete(name, &DeleteParams::default()).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            Err(source) => Err(api(&format!("delete {name}"), source)),
        }
    }
}

/// Checks whether `object` has the condition `kind` with status True.
pub fn condition(object: &DynamicObject, kind: &str) -> bool {
    let conditions = object.data.pointer("/status/conditions").and_then(Value::as_array);
    let holds = |condition: &Value| {
        condition.get("type").and_then(Value::as_str) == Some(kind)
            && condition.get("status").and_then(Value::as_str) == Some("True")
    };
    conditions.is_some_and(|conditions| conditions.iter().any(holds))
}

/// A running operator process. Killed when dropped.
#[derive(Debug)]
pub struct Operator {
    running: Arc<Mutex<Running>>,
    log: PathBuf,
}

/// The current process of an [`Operator`], and what is needed to start the next one.
#[derive(Debug)]
struct Running {
    process: Process,
    /// Arguments of `env`.
    args: Vec<String>,
    restarts: u32,
}

fn lock(running: &Mutex<Running>) -> MutexGuard<'_, Running> {
    running.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Restarts the process whenever it has lost its Lease, until its [`Operator`] is dropped.
fn supervise(running: &Weak<Mutex<Running>>, log: &Path) -> io::Result<()> {
    loop {
        thread::sleep(Duration::from_millis(200));
        let Some(running) = running.upgrade() else { return Ok(()) };
        let mut running = lock(&running);
        if running.process.exit_code() == Some(LOST_LEASE) {
            running.process = Process::start("env", &running.args, log)?;
            running.restarts += 1;
            writeln!(io::stderr(), "restarted the operator, which had lost its Lease")?;
        }
    }
}

impl Operator {
    /// Starts `program` with `args` in `namespace`, logging to `log`.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn start(program: &Path, args: &[String], namespace: &str, log: &Path) -> Result<Self, KubernetesError> {
        let environment = [format!("POD_NAMESPACE={namespace}"), "POD_NAME=operator-0".to_owned()];
        Self::start_on(None, program, args, &environment, log)
    }

    /// Starts `program` in the network namespace of `host`, or in the current one. `environment` holds `NAME=value`
    /// entries.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn start_on(
        host: Option<&Host>,
        program: &Path,
        args: &[String],
        environment: &[String],
        log: &Path,
    ) -> Result<Self, KubernetesError> {
        let net = host.map(|host| ["nsenter".to_owned(), format!("--net={}", host.namespace()), "--".to_owned()]);
        let mut words: Vec<String> = net.into_iter().flatten().collect();
        words.push("env".to_owned());
        words.extend_from_slice(environment);
        words.push(program.to_string_lossy().into_owned());
        words.extend_from_slice(args);
        let what = || format!("start {}", program.display());
        let process = Process::start("env", &words, log);
        let process = process.map_err(|source| KubernetesError::Io { what: what(), source })?;
        Ok(Self { running: Arc::new(Mutex::new(Running { process, args: words, restarts: 0 })), log: log.to_owned() })
    }

    /// Restarts the operator whenever it exits because it lost its Lease, as a kubelet would. A stall of the machine is
    /// enough to cause that. Any other exit is final. All processes append to the same log.
    pub fn restart_on_lost_lease(&self) {
        let (running, log) = (Arc::downgrade(&self.running), self.log.clone());
        thread::spawn(move || {
            if let Err(error) = supervise(&running, &log) {
                drop(writeln!(io::stderr(), "failed to restart the operator: {error}"));
            }
        });
    }

    /// Returns the state of the process and the end of its log, for failure messages. The newest line comes first,
    /// because CI truncates long output.
    pub fn report(&self) -> String {
        let mut running = lock(&self.running);
        let state = match (running.process.is_running(), running.process.exit_code()) {
            (true, _) => "is running".to_owned(),
            (false, Some(code)) => format!("HAS EXITED with code {code}"),
            (false, None) => "WAS KILLED by a signal".to_owned(),
        };
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<_> = log.lines().rev().take(REPORTED_LINES).collect();
        let (now, restarts, lines) = (jiff::Timestamp::now(), running.restarts, lines.join("\n"));
        format!("the operator {state} at {now}; restarts after a lost Lease: {restarts}; log, newest first:\n{lines}")
    }

    /// Returns the process ID.
    pub fn pid(&self) -> u32 {
        lock(&self.running).process.pid()
    }

    /// Sends a signal to the process.
    ///
    /// # Errors
    /// Fails if the process has exited.
    pub fn signal(&mut self, signal: super::process::Signal) -> io::Result<()> {
        lock(&self.running).process.signal(signal)
    }

    /// Kills the process and waits until it has exited, which releases its ports.
    ///
    /// # Errors
    /// Fails if killing or waiting fails.
    pub fn kill(&mut self) -> io::Result<()> {
        lock(&self.running).process.kill()
    }

    /// Waits for the process to exit and returns its exit code. Returns `None` if it is still running after `bound` or
    /// was killed by a signal.
    pub async fn ended(&mut self, bound: Duration) -> Option<i32> {
        Wait::new("the exit", bound).every(Duration::from_millis(20)).until(async || !self.is_running()).await.ok()?;
        lock(&self.running).process.exit_code()
    }

    /// Checks whether the process is running.
    pub fn is_running(&mut self) -> bool {
        lock(&self.running).process.is_running()
    }

    /// Returns the path of the log file.
    pub fn log(&self) -> &Path {
        &self.log
    }
}

fn api(what: &str, source: kube::Error) -> KubernetesError {
    KubernetesError::Api { what: what.to_owned(), source: Box::new(source) }
}

fn read_error(path: &Path, source: io::Error) -> KubernetesError {
    KubernetesError::Io { what: format!("read {}", path.display()), source }
}
