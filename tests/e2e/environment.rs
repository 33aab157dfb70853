//! Shared environment of the end-to-end tests: the node, the Helm release, the MySQL servers and helpers to run
//! commands.

use std::{
    process::{Output, Stdio},
    time::Duration,
};

use baton::testing::wait::until_within;
use serde_json::Value;
use tokio::{
    io::AsyncWriteExt,
    process::Command,
    sync::{Mutex, MutexGuard},
    time::timeout,
};

/// Namespace of the operator and the servers. It is the demo's namespace, so that the demo's scripts work here too.
pub const NAMESPACE: &str = "baton-demo";
/// Name of the Helm release, which is also the name of the Deployment and the Lease.
pub const RELEASE: &str = "baton";
/// Name of the Service that points to the primary.
pub const SERVICE: &str = "shop-primary";

/// Timeout for one command.
const COMMAND_DEADLINE: Duration = Duration::from_secs(240);
/// Timeout for the MySQL cluster to become healthy.
const HEALTHY_DEADLINE: Duration = Duration::from_secs(180);

/// Ensures that only one test uses the node at a time.
static TURN: Mutex<()> = Mutex::const_new(());

/// Returns the chart under test: the package that `BATON_CHART` names, or else the chart in this checkout.
pub fn chart() -> String {
    std::env::var("BATON_CHART").unwrap_or_else(|_| concat!(env!("CARGO_MANIFEST_DIR"), "/charts/baton").to_owned())
}

/// Exclusive access to the node, with the chart installed and a healthy cluster of four servers.
pub struct Node {
    _turn: MutexGuard<'static, ()>,
}

impl Node {
    /// Waits for exclusive access, then applies the chart, the servers and the MysqlCluster.
    pub async fn take() -> Self {
        Self::with(&chart(), &[]).await
    }

    /// Like `take`, with the given chart and additional values.
    pub async fn with(chart: &str, values: &[&str]) -> Self {
        let turn = TURN.lock().await;
        let node = Self { _turn: turn };
        install(chart, values).await;
        let file = |name| format!("{}/dev/test/e2e/{name}.yaml", env!("CARGO_MANIFEST_DIR"));
        kubectl(&["apply", "--server-side", "-f", &file("servers")]).await;
        kubectl(&["rollout", "status", "statefulset/db", "--timeout=180s"]).await;
        kubectl(&["apply", "--server-side", "-f", &file("cluster")]).await;
        // The status may be that of an earlier installation. A new generation makes the test wait for the current leader.
        let generation = cluster().await["metadata"]["generation"].as_u64().unwrap();
        keep_records(100 + u32::try_from(generation).unwrap()).await;
        node.healthy().await;
        node
    }

    /// Waits until one of the four servers is the primary, the Service points to it, the others replicate from it, and
    /// `FailoverReady` is True.
    pub async fn healthy(&self) {
        let fine = || async {
            acknowledge_all().await;
            let (cluster, routed_to) = (cluster().await, endpoints(SERVICE).await);
            let routed = routed_to.iter().map(|ip| format!("{ip}:3306")).eq(cluster["status"]["primary"].as_str());
            let instead = || format!("the Service points to {routed_to:?}, status {}", cluster["status"]);
            (routed && is_healthy(&cluster)).then_some(()).ok_or_else(instead)
        };
        until_within("a healthy cluster of four servers", HEALTHY_DEADLINE, fine).await;
    }
}

/// Installs or upgrades the release from `chart` with more `values` and waits until it is ready.
pub async fn install(chart: &str, values: &[&str]) {
    let image = ["image.tag=dev", "image.repository=localhost/baton"];
    let set = image.iter().chain(values).flat_map(|value| ["--set", *value]);
    let words = ["upgrade", "--install", RELEASE, chart, "--namespace", NAMESPACE, "--create-namespace", "--wait"];
    let words: Vec<_> = words.into_iter().chain(["--timeout", "180s"]).chain(set).collect();
    run("helm", &words, "").await;
}

fn is_healthy(cluster: &Value) -> bool {
    let status = &cluster["status"];
    let primary = &status["primary"];
    let servers = status["servers"].as_array().map(Vec::as_slice).unwrap_or_default();
    let follows = |server: &Value| server["role"] == "Replica" && server["source"] == *primary;
    let placed = |server: &Value| server["state"] == "Answering" && (server["address"] == *primary || follows(server));
    servers.len() == 4 && servers.iter().all(placed) && holds(cluster, "Ready") && holds(cluster, "FailoverReady")
}

/// Checks whether a condition is True for the current generation of the spec.
pub fn holds(cluster: &Value, kind: &str) -> bool {
    let now = &cluster["metadata"]["generation"];
    let conditions = cluster["status"]["conditions"].as_array().map(Vec::as_slice).unwrap_or_default();
    let true_now = |condition: &&Value| condition["status"] == "True" && condition["observedGeneration"] == *now;
    conditions.iter().filter(true_now).any(|condition| condition["type"] == kind)
}

/// Returns the IP addresses in a Service's EndpointSlices.
pub async fn endpoints(service: &str) -> Vec<String> {
    let slices = get(&["endpointslices", "--selector", &format!("kubernetes.io/service-name={service}")]).await;
    let slices = slices["items"].as_array().unwrap().iter().flat_map(|slice| slice["endpoints"].as_array());
    let addresses = slices.flatten().flat_map(|endpoint| endpoint["addresses"].as_array()).flatten();
    addresses.map(|address| address.as_str().unwrap().to_owned()).collect()
}

/// Acknowledges every failover, so that no cooldown blocks the next one.
async fn acknowledge_all() {
    let note = "mysql.baton.dev/acknowledged-by=test";
    kubectl(&["annotate", "mysqlfailovers", "--all", "--overwrite", note]).await;
}

/// Returns the `MysqlCluster` named `shop`.
pub async fn cluster() -> Value {
    get(&["mysqlcluster", "shop"]).await
}

/// Sets `failover.keepRecords`. This is a harmless spec change that the leader must observe, which shows that it is
/// working.
pub async fn keep_records(count: u32) {
    let patch = format!(r#"{{"spec":{{"failover":{{"keepRecords":{count}}}}}}}"#);
    kubectl(&["patch", "mysqlcluster", "shop", "--type=merge", "--patch", &patch]).await;
}

/// Runs `kubectl get` and parses its JSON output.
pub async fn get(what: &[&str]) -> Value {
    let words: Vec<_> = ["get"].iter().chain(what).chain(&["--output", "json"]).copied().collect();
    serde_json::from_str(&kubectl(&words).await).unwrap()
}

/// Runs kubectl in the namespace of the tests.
pub async fn kubectl(words: &[&str]) -> String {
    let words: Vec<_> = ["--namespace", NAMESPACE].iter().chain(words).copied().collect();
    run("kubectl", &words, "").await
}

/// Runs a command with `input` on stdin, asserts that it succeeds and returns its stdout.
pub async fn run(program: &str, words: &[&str], input: &str) -> String {
    let output = attempt(program, words, input).await;
    let error_output = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {}: {}: {error_output}", words.join(" "), output.status);
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a command with `input` on stdin and returns its output, regardless of the exit status.
pub async fn attempt(program: &str, words: &[&str], input: &str) -> Output {
    let mut command = Command::new(program);
    command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let work = async {
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{program}: {error}; run dev/test.sh e2e"));
        let mut stdin = child.stdin.take().unwrap();
        stdin.write_all(input.as_bytes()).await.unwrap();
        drop(stdin);
        child.wait_with_output().await.unwrap()
    };
    let late = || panic!("{program} {}: timed out after {} s", words.join(" "), COMMAND_DEADLINE.as_secs());
    timeout(COMMAND_DEADLINE, work).await.unwrap_or_else(|_| late())
}

/// Returns the names of the operator pods that are running and not being deleted.
pub async fn operators() -> Vec<String> {
    let pods = get(&["pods", "--selector", "app.kubernetes.io/instance=baton"]).await;
    let living = |pod: &&Value| pod["metadata"]["deletionTimestamp"].is_null() && pod["status"]["phase"] == "Running";
    let pods = pods["items"].as_array().unwrap().iter().filter(living);
    pods.map(|pod| pod["metadata"]["name"].as_str().unwrap().to_owned()).collect()
}

/// Returns the name of the pod that holds the Lease.
pub async fn leader() -> Option<String> {
    let lease = get(&["lease", RELEASE]).await;
    let holder = lease["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned();
    holder.rsplit_once('_').map(|(pod, _)| pod.to_owned())
}
