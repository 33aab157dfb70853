//! Test fixture with one operator process in its own namespace, and helpers to interact with it.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use baton::testing::{
    folder::Folder,
    job_runner::JobRunner,
    kubernetes::{Kubernetes, Operator},
    process::run,
    series::Series,
    topology::{Options, Place, Topology, free_port},
    wait::{Outcome, Wait},
};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, api::PostParams, core::DynamicObject};
use serde_json::{Value, json};
use tokio::sync::RwLock;

/// Tests hold the read lock while they use the API server. A test that freezes the API server or needs the whole
/// machine takes the write lock.
pub static API_SERVER: RwLock<()> = RwLock::const_new(());

/// Generous timeout. Tests print the actual times instead of asserting the targets, because machines differ in speed.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Name of the file from which the operator reads failpoints.
const FAILPOINTS: &str = "strikes";

pub struct Fixture {
    pub kubernetes: Kubernetes,
    pub operator: Operator,
    pub metrics: String,
    pub health: String,
    pub admin: String,
    pub api: String,
    namespace: String,
    args: Vec<String>,
    folder: Folder,
    starts: u32,
    /// Whether an operator that has lost its Lease is restarted.
    supervised: bool,
}

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the binary under test: `BATON_BINARY`, or else the debug build.
pub fn program() -> PathBuf {
    std::env::var_os("BATON_BINARY").map_or_else(|| env!("CARGO_BIN_EXE_baton").into(), PathBuf::from)
}

pub fn free_address() -> String {
    free_port().unwrap().to_string()
}

/// Returns the `deadline` for a switchover that must succeed. Without one, a check that fails for 3 s refuses it. It
/// is earlier than [`TIMEOUT`], so that a failed test shows the refusal.
pub fn deadline() -> String {
    Timestamp::from_second(Timestamp::now().as_second() + 90).unwrap().to_string()
}

impl Fixture {
    pub async fn new(name: &str) -> Self {
        Self::with(name, &[]).await
    }

    /// Starts an operator with the additional arguments `given`, and restarts it if it loses its Lease.
    pub async fn with(name: &str, given: &[&str]) -> Self {
        let fixture = Self { supervised: true, ..Self::unsupervised(name, given).await };
        fixture.operator.restart_on_lost_lease();
        fixture
    }

    /// Starts an operator that only the test restarts, for tests of the Lease or of the process itself.
    pub async fn unsupervised(name: &str, given: &[&str]) -> Self {
        let namespace = format!("input-{name}-{}", std::process::id());
        let kubernetes = Kubernetes::prepare(&root().join("crds"), &namespace).await.expect(
            "hint: dev/kubernetes/up.sh --control-plane, then dev/kubernetes/enter.sh cargo test --features testing --test operator",
        );
        kubernetes.apply_credentials("accounts").await.unwrap();
        let [health, metrics, admin, api] = [(); 4].map(|()| free_address());
        // Listen on all interfaces. The API server proxies to the health port as it does for a pod, and never to a
        // loopback address.
        let health = health.replace("127.0.0.1", "0.0.0.0");
        // Default to the Relaxed Lease tier, so that the operator does not lose leadership on a busy machine.
        let args = ["operator", "--namespace", &namespace, "--admin-address", &admin];
        let tier = ["--lease-tier", "Relaxed"].into_iter().filter(|_| !given.contains(&"--lease-tier"));
        let args = args.into_iter().chain(tier);
        let more = ["--health-address", &health, "--metrics-address", &metrics, "--api-address", &api];
        let args: Vec<String> = args.chain(more).chain(given.iter().copied()).map(str::to_owned).collect();
        let folder = Folder::new().unwrap();
        create_released_lease(&kubernetes, given).await;
        let operator = start(&args, &namespace, &folder, 0);
        Self {
            kubernetes,
            operator,
            metrics,
            health,
            admin,
            api,
            namespace,
            args,
            folder,
            starts: 0,
            supervised: false,
        }
    }

    /// Returns a runner for the Jobs in this namespace.
    pub fn jobs(&self) -> JobRunner {
        JobRunner::new(&self.kubernetes, &program(), self.folder.path())
    }

    /// Returns an environment variable that arms a one-time failpoint in a new process. `what` is a signal and a point,
    /// such as `KILL before:Claim`.
    pub fn failpoint(&self, what: &str) -> String {
        let file = self.folder.path().join(what.replace([' ', ':'], "-"));
        std::fs::write(&file, what).unwrap();
        format!("BATON_STRIKE={}", file.display())
    }

    /// Arms a one-time failpoint in the running operator.
    pub fn arm_failpoint(&self, what: &str) {
        std::fs::write(self.folder.path().join(FAILPOINTS), what).unwrap();
    }

    pub fn failpoint_fired(&self) -> bool {
        std::fs::read_to_string(self.folder.path().join(FAILPOINTS)).unwrap().is_empty()
    }

    /// Checks whether a `STOP` failpoint has taken effect. It fires a moment earlier, and a `SIGCONT` in between is lost.
    pub fn frozen_at_failpoint(&self) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.operator.pid())).unwrap();
        self.failpoint_fired() && status.contains("State:\tT")
    }

    /// Returns the path of a kubeconfig with exactly the permissions that the chart grants to Jobs.
    pub fn job_kubeconfig(&self) -> String {
        let path = |name: &str| self.folder.path().join(name).to_string_lossy().into_owned();
        let (objects, config) = (path("jobs.yaml"), path("job-kubeconfig"));
        let helm = run(&root().join("dev/kubernetes/build.sh").to_string_lossy(), &["helm"]).unwrap();
        let (helm, chart) = (format!("{}/helm", helm.trim()), root().join("charts/baton"));
        let more = ["--set", "jobs.enabled=true", "--show-only", "templates/jobs.yaml"];
        let args = ["template", "baton", &chart.to_string_lossy(), "--namespace", &self.namespace];
        let rendered = run(&helm, &[&args[..], &more[..]].concat()).unwrap();
        std::fs::write(&objects, rendered).unwrap();
        run("kubectl", &["apply", "-f", &objects]).unwrap();
        let token = run("kubectl", &["-n", &self.namespace, "create", "token", "baton-job"]).unwrap();
        std::fs::write(&config, run("kubectl", &["config", "view", "--raw", "--minify"]).unwrap()).unwrap();
        let token = format!("--token={}", token.trim());
        run("kubectl", &["--kubeconfig", &config, "config", "set-credentials", "job", &token]).unwrap();
        run("kubectl", &["--kubeconfig", &config, "config", "set-context", "--current", "--user=job"]).unwrap();
        config
    }

    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Kills the operator if it still runs, and starts it again on the same ports.
    pub fn restart(&mut self) {
        self.operator.kill().unwrap();
        self.starts += 1;
        self.operator = start(&self.args, &self.namespace, &self.folder, self.starts);
        if self.supervised {
            self.operator.restart_on_lost_lease();
        }
    }

    /// Waits until condition `kind` of cluster `name` has `status` and `reason`. Prints the elapsed time and returns
    /// the condition.
    pub async fn condition(&self, name: &str, kind: &str, status: &str, reason: &str) -> Value {
        let what = format!("{kind} {status} for {reason}");
        let started = Instant::now();
        let is = |object: &DynamicObject| {
            condition(object, kind).is_some_and(|found| found["status"] == status && found["reason"] == reason)
        };
        let waited = self.kubernetes.wait("MysqlCluster", name, &what, TIMEOUT, is).await;
        let object = waited.unwrap_or_else(|error| panic!("{error}\n{}", self.log_tail()));
        println!("{name}: {what} after {} ms", started.elapsed().as_millis());
        condition(&object, kind).unwrap()
    }

    pub async fn record(&self, name: &str, what: &str, is: impl Fn(&Value) -> bool) -> Value {
        let status = |object: &DynamicObject| object.data.get("status").cloned().unwrap_or_default();
        let waited = self.kubernetes.wait("MysqlFailover", name, what, TIMEOUT, |object| is(&status(object))).await;
        status(&waited.unwrap_or_else(|error| panic!("{error}\n{}", self.log_tail())))
    }

    /// Requests a switchover, asserts that it succeeds and returns its status.
    pub async fn switch_over(&self, name: &str, mut spec: Value) -> Value {
        spec["deadline"] = json!(deadline());
        let status = self.ask("MysqlSwitchover", name, spec).await;
        assert_eq!(status["phase"], "Succeeded", "{status}\n{}", self.log_tail());
        status
    }

    /// Requests a switchover of the cluster `shop` that may be refused, and returns its final status.
    pub async fn try_switchover(&self, name: &str) -> Value {
        self.ask("MysqlSwitchover", name, json!({ "clusterName": "shop" })).await
    }

    /// Creates a one-time request, such as a MysqlSwitchover or MysqlOperation, and returns its final status.
    pub async fn ask(&self, kind: &str, name: &str, mut spec: Value) -> Value {
        // Allow a long write block, so that a switchover is not rolled back on a busy machine.
        if kind == "MysqlSwitchover" && spec.get("maxWriteBlock").is_none() {
            spec["maxWriteBlock"] = json!("10s");
        }
        let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec });
        self.kubernetes.apply(kind, object).await.unwrap();
        let ended = |object: &DynamicObject| {
            ["Succeeded", "Refused", "RolledBack", "Failed"]
                .iter()
                .any(|phase| object.data["status"]["phase"] == *phase)
        };
        let waited = self.kubernetes.wait(kind, name, "finished", TIMEOUT, ended).await;
        waited.unwrap_or_else(|error| panic!("{error}\n{}", self.log_tail())).data["status"].clone()
    }

    pub async fn cluster(&self, name: &str) -> DynamicObject {
        let all = self.kubernetes.list("MysqlCluster").await.unwrap();
        all.into_iter().find(|object| object.metadata.name.as_deref() == Some(name)).unwrap()
    }

    pub async fn healthy(&self, name: &str, topology: &Topology, more: &Value) {
        self.kubernetes.apply_cluster(name, &topology.addresses(), "accounts", more).await.unwrap();
        self.condition(name, "FailoverReady", "True", "Ready").await;
        // Wait for `baton.epoch`, which is created independently of the probes. A primary that dies while creating that
        // table is left with an errant transaction.
        let there =
            "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'baton' AND TABLE_NAME = 'epoch'";
        for server in topology.servers.iter().filter(|server| server.series().version().has_super_read_only()) {
            self.until("baton.epoch exists", async || server.value(there).await.unwrap() == "1").await;
        }
    }

    /// Waits until `primary` is protected, as it is soon after a promotion.
    pub async fn protected(&self, name: &str, primary: &str) {
        let is_protected = async || {
            let members = &self.cluster(name).await.data["status"]["semiSync"];
            members["source"] == primary && members["auto"]["protected"] == true
        };
        self.until(&format!("{primary} to be protected"), is_protected).await;
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.operator.log()).unwrap_or_default()
    }

    /// Returns the value of `field` in each log line that has this message.
    pub fn logged(&self, message: &str, field: &str) -> Vec<Value> {
        let log = self.log();
        let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.filter(|line| line["message"] == message).map(|line| line[field].clone()).collect()
    }

    /// Returns whether the operator has exited, and the end of its log with the newest line first.
    pub fn log_tail(&self) -> String {
        self.operator.report()
    }

    /// Returns the sum of all metric samples whose line starts with `line`.
    pub fn metric(&self, line: &str) -> f64 {
        let text = curl(&["-s", &format!("http://{}/metrics", self.metrics)]).unwrap_or_default();
        let found = text.lines().filter(|found| found.starts_with(line));
        found.filter_map(|found| found.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }

    /// Asserts that the operator writes nothing to the API server for `during`. Retries if a probe fails in that time,
    /// as can happen on a busy machine, because the failure is written to the status.
    pub async fn idle(&self, during: Duration) {
        let counts = || (self.metric("baton_probe_failures_total"), self.metric("baton_api_write_seconds_count"));
        for _ in 0..5 {
            tokio::time::sleep(Duration::from_secs(3)).await;
            let (failed, written) = counts();
            tokio::time::sleep(during).await;
            let (failed, written) = (counts().0 - failed, counts().1 - written);
            if failed < 0.5 {
                return assert!(written.abs() < 0.5, "{written} writes\n{}", self.log_tail());
            }
        }
        panic!("probes failed during every attempt\n{}", self.log_tail());
    }

    /// Repeats `check` until it passes, and returns its value. A timeout shows the operator's log.
    pub async fn until<O: Outcome>(&self, what: &str, check: impl AsyncFnMut() -> O) -> O::Value {
        Wait::new(what, TIMEOUT).until(check).await.unwrap_or_else(|late| panic!("{late}\n{}", self.log_tail()))
    }
}

/// Creates the Lease as a graceful shutdown leaves it, so that the operator leads at once. It would wait a whole lease
/// duration for a Lease that it created itself.
pub async fn create_released_lease(kubernetes: &Kubernetes, given: &[&str]) {
    let value = |flag: &str| given.iter().copied().skip_while(|word| *word != flag).nth(1);
    let namespace = value("--lease-namespace").unwrap_or(kubernetes.namespace());
    let metadata = json!({ "name": value("--lease-name").unwrap_or("baton") });
    let lease = serde_json::from_value(json!({ "metadata": metadata, "spec": { "leaseDurationSeconds": 1 } })).unwrap();
    let leases = Api::<Lease>::namespaced(kubernetes.client().clone(), namespace);
    leases.create(&PostParams::default(), &lease).await.unwrap();
}

fn start(args: &[String], namespace: &str, folder: &Folder, starts: u32) -> Operator {
    let log: PathBuf = folder.path().join(format!("operator-{starts}.log"));
    let failpoints = format!("BATON_STRIKE={}", folder.path().join(FAILPOINTS).display());
    let environment = [format!("POD_NAMESPACE={namespace}"), "POD_NAME=operator-0".to_owned(), failpoints];
    Operator::start_on(None, &program(), args, &environment, &log).unwrap()
}

/// Runs curl and returns its output, or `None` if it failed.
pub fn curl(args: &[&str]) -> Option<String> {
    run("curl", args).ok()
}

/// Returns the object's condition of type `kind`.
pub fn condition(object: &DynamicObject, kind: &str) -> Option<Value> {
    let conditions = object.data.pointer("/status/conditions")?.as_array()?;
    conditions.iter().find(|condition| condition["type"] == kind).cloned()
}

/// Starts a MySQL 9.7 primary with replicas on 127.0.0.1.
pub async fn servers(replicas: u32, more: &[&str]) -> Topology {
    servers_of(Series::Mysql97, replicas, more).await
}

/// Starts a primary with replicas of the given series on 127.0.0.1.
pub async fn servers_of(series: Series, replicas: u32, more: &[&str]) -> Topology {
    let more = more.iter().map(|option| (*option).to_owned()).collect();
    let options = Options {
        durable: false,
        more,
        heartbeat_ms: Some(500),
        connect_retry_s: Some(1),
        ..Options::new(series, replicas)
    };
    Topology::start(&options).await.unwrap()
}

/// Starts a primary with two replicas, each on its own loopback address and all on the same port.
pub async fn servers_apart() -> Topology {
    let options = Options {
        durable: false,
        place: Place::Loopbacks,
        heartbeat_ms: Some(500),
        connect_retry_s: Some(1),
        ..Options::new(Series::Mysql97, 2)
    };
    Topology::start(&options).await.unwrap()
}

/// Returns `spec` for a cluster whose replication stays as the test sets it up.
pub fn as_found(mut spec: Value) -> Value {
    spec["durability"] = json!({ "mode": "AsFound" });
    spec
}

/// Returns a MysqlFailover that requests a forced failover.
pub fn request(name: &str, cluster: &str, candidate: Option<&str>) -> Value {
    let mut spec = json!({ "clusterName": cluster, "cause": { "analysis": "Forced", "reason": "a drill" } });
    if let Some(candidate) = candidate {
        spec["candidate"] = json!(candidate);
    }
    json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover", "metadata": { "name": name }, "spec": spec })
}
