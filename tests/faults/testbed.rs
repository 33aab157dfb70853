//! Environment of a fault scenario: MySQL servers, two operator replicas, a MysqlCluster and writers.

use std::{collections::BTreeMap, net::Ipv4Addr, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, bail};
use baton::testing::{
    clock::Clock,
    folder::Folder,
    kubernetes::{Kubernetes, condition},
    network::{Cut, Host},
    proxy_pods,
    series::Series,
    servers::Server,
    topology::{Options, Place, Topology},
    writers::{Config, Writers},
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    pod::{Pod, holder},
    proxied::Proxied,
    takeovers::Takeovers,
};

/// Name of the MysqlCluster.
pub const SHOP: &str = "shop";
/// Name of the Service that points to the primary.
const SERVICE: &str = "shop-primary";
/// Timeout for everything whose duration the scenario does not test.
pub const TIMEOUT: Duration = Duration::from_secs(120);
/// Time for which the cluster must be `FailoverReady` before a fault.
const STEADY: Duration = Duration::from_secs(2);

/// Configuration of a scenario's environment.
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Setup {
    pub series: Series,
    pub replicas: u32,
    /// Number of required ACKs for lossless semi-sync, or `None` for asynchronous replication.
    pub acks: Option<u32>,
    /// Whether detection is fast, and Baton uses semi-sync as it finds it. Otherwise MySQL and Baton have their defaults,
    /// and Baton has the account of the manual.
    pub tuned: bool,
    /// Whether the operators begin as the last release.
    pub released: bool,
    /// Additional fields for the MysqlCluster's spec.
    pub spec: Value,
    /// Number of servers that the spec lists, starting with the primary. Baton discovers the others.
    pub named: usize,
    /// Number of writers; 0 means no load.
    pub writers: u32,
    /// Rows per second for each writer.
    pub rate: u32,
    /// Additional command-line options for every server.
    pub more: Vec<&'static str>,
    /// Servers with their own file system, as a map from server ID to size in MiB.
    pub volumes: BTreeMap<u32, u32>,
    /// Whether the operators can delegate failovers to Jobs. Nothing runs those Jobs in these tests.
    pub jobs: bool,
    /// Whether each server and operator has its own adjustable wall clock.
    pub clocks: bool,
    /// Whether the cluster has Baton's proxy, with clients of its own.
    pub proxy: bool,
}

/// Returns the default server series: the one in `BATON_SERIES`, or else the newest MySQL.
fn series() -> Series {
    let name = std::env::var("BATON_SERIES").unwrap_or_default();
    if name.is_empty() {
        return Series::Mysql97;
    }
    name.parse::<Series>().unwrap_or_else(|error| panic!("BATON_SERIES: {error}"))
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            series: series(),
            replicas: 2,
            acks: Some(1),
            tuned: true,
            released: false,
            spec: json!({}),
            named: usize::MAX,
            writers: 8,
            rate: 50,
            // A client that times out on a commit leaves its connection open on the server.
            more: vec!["--max-connections=500"],
            volumes: BTreeMap::new(),
            jobs: false,
            clocks: false,
            proxy: std::env::var_os("BATON_PROXY").is_some_and(|proxy| proxy == "1"),
        }
    }
}

impl Setup {
    /// Returns asynchronous servers that nobody has prepared, and a manifest with Baton's defaults.
    pub fn untouched() -> Self {
        let mut setup = Self { acks: None, tuned: false, ..Self::default() };
        setup.more.push("--loose-persisted-globals-load=ON");
        setup
    }

    fn options(&self) -> Options {
        Options {
            place: Place::Network,
            semi_sync_acks: self.acks,
            // Use the values that Baton enforces. Otherwise it would restart the receivers just as the scenario starts.
            heartbeat_ms: self.tuned.then_some(500),
            net_timeout_s: self.tuned.then_some(5),
            connect_retry_s: self.tuned.then_some(1),
            more: self.more.iter().map(|option| (*option).to_owned()).collect(),
            volumes: self.volumes.clone(),
            clocks: self.clocks,
            ..Options::new(self.series, self.replicas)
        }
    }
}

/// Gives the operators an account with only the grants of the manual.
async fn use_documented_account(kubernetes: &Kubernetes, topology: &Topology, series: Series) -> anyhow::Result<()> {
    for statement in super::documented::statements(series) {
        topology.servers[0].query(&statement).await?;
    }
    for replica in &topology.servers[1..] {
        topology.caught_up(replica, &topology.servers[0]).await?;
    }
    let data = json!({ "username": "least", "password": "least",
        "replication-username": "repl", "replication-password": "repl" });
    let secret =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "accounts" }, "stringData": data });
    kubernetes.apply("Secret", secret).await?;
    Ok(())
}

/// The running servers, operators and writers of a scenario.
pub struct Testbed {
    // Fields are dropped in declaration order, which is the required shutdown order.
    pub pods: Vec<Arc<Pod>>,
    pub writers: Option<Writers>,
    pub proxied: Option<Proxied>,
    pub topology: Topology,
    pub takeovers: Takeovers,
    pub kubernetes: Kubernetes,
    pub config: Config,
    pub setup: Setup,
    pub outside: Ipv4Addr,
    /// Time of the latest fault, on the writers' clock and as an `Instant`.
    pub since: (u64, Instant),
    /// Name of the latest fault.
    pub fault: String,
    /// Time at which the first failed server was restarted.
    pub returned: Option<Instant>,
    name: String,
    _folder: Folder,
}

impl Testbed {
    /// Starts the environment and waits until the cluster is ready for failover.
    pub async fn new(name: &str, setup: Setup) -> anyhow::Result<Self> {
        let namespace = format!("faults-{}-{}", name.to_lowercase().replace([':', '.'], "-"), std::process::id());
        let crds = Path::new(env!("CARGO_MANIFEST_DIR")).join("crds");
        let kubernetes = Kubernetes::prepare(&crds, &namespace).await.context(
            "hint: dev/kubernetes/up.sh --control-plane, then dev/kubernetes/enter.sh cargo test --test faults",
        )?;
        kubernetes.apply_credentials("accounts").await?;
        let folder = Folder::new()?;
        let options = setup.options();
        let mut topology = Topology::start(&options).await?;
        if !setup.tuned {
            use_documented_account(&kubernetes, &topology, setup.series).await?;
        }
        let mut pods = Vec::new();
        let mut outside = Ipv4Addr::UNSPECIFIED;
        for number in 0..2 {
            let place = topology.add_host()?;
            outside = place.1;
            let clock = setup.clocks.then(|| Clock::new(folder.path(), &format!("clock-{number}"))).transpose()?;
            pods.push(Pod::start(number, place, &kubernetes, folder.path(), &setup, clock).await?);
            if number == 0 {
                // Ensure that operator 0 becomes the leader.
                let led = |lease: &kube::core::DynamicObject| holder(lease).is_some();
                kubernetes.wait("Lease", "baton", "held", TIMEOUT, led).await?;
            }
        }
        let config = Config { writers: setup.writers, rate: setup.rate, ..Config::new(topology.addresses()) };
        let since = (0, Instant::now());
        let mut bed = Self {
            pods,
            writers: None,
            proxied: None,
            topology,
            takeovers: Takeovers::watch(&kubernetes),
            kubernetes,
            config,
            setup,
            outside,
            since,
            fault: String::new(),
            returned: None,
            name: name.to_owned(),
            _folder: folder,
        };
        bed.open().await.with_context(|| bed.logs())?;
        Ok(bed)
    }

    /// Applies the MysqlCluster from the setup, with the additional spec fields in `more`.
    pub async fn configure(&self, more: &Value) -> anyhow::Result<()> {
        let mut spec = json!({ "routing": { "primaryService": SERVICE } });
        if self.setup.tuned {
            spec["detection"] = json!({ "tier": "Fast", "replicationSettings": "Enforce" });
            spec["durability"] = json!({ "mode": "AsFound" });
        }
        if self.has_proxy() {
            spec["routing"]["proxy"] = proxy_pods::settings(&self.kubernetes).await?;
        }
        for more in [&self.setup.spec, more] {
            spec.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
        }
        let named: Vec<_> = self.topology.addresses().into_iter().take(self.setup.named).collect();
        Ok(self.kubernetes.apply_cluster(SHOP, &named, "accounts", &spec).await?)
    }

    fn has_proxy(&self) -> bool {
        self.setup.proxy && matches!(self.setup.series, Series::Mysql80 | Series::Mysql84 | Series::Mysql97)
    }

    async fn open(&mut self) -> anyhow::Result<()> {
        self.configure(&json!({})).await?;
        self.ready().await?;
        if self.has_proxy() {
            self.start_proxies().await?;
        }
        if self.setup.writers > 0 {
            let writers = Writers::start(self.config.clone()).await?;
            if !writers.acknowledged(100, TIMEOUT).await {
                bail!("writers cannot write before the fault");
            }
            self.writers = Some(writers);
            self.ready().await?;
        }
        Ok(())
    }

    /// Waits until `FailoverReady` has been True continuously for a while. The delay is needed because the primary
    /// briefly counts a reconnected semi-sync replica twice (see scenario F15-again).
    pub async fn ready(&self) -> anyhow::Result<()> {
        let ready = |object: &_| condition(object, "FailoverReady");
        let mut since = Instant::now();
        let started = Instant::now();
        while since.elapsed() < STEADY {
            let cluster = self.kubernetes.get("MysqlCluster", SHOP).await?;
            if !cluster.as_ref().is_some_and(ready) {
                since = Instant::now();
            }
            if started.elapsed() > TIMEOUT {
                bail!("not FailoverReady within {} s: {}", TIMEOUT.as_secs(), self.kubernetes.state_of(SHOP).await);
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Records the name and the time of the fault that the caller injects now.
    pub fn mark_fault(&mut self, what: &str) {
        let at_us = self.writers.as_ref().map_or(0, |writers| writers.mark(what));
        (self.since, self.fault) = ((at_us, Instant::now()), what.to_owned());
    }

    pub fn server(&self, index: usize) -> &Server {
        &self.topology.servers[index]
    }

    pub fn server_mut(&mut self, index: usize) -> &mut Server {
        &mut self.topology.servers[index]
    }

    pub fn host(&self, index: usize) -> &Host {
        self.server(index).host().expect("every server has a host")
    }

    /// Returns the IP addresses of the servers with these indexes.
    pub fn ips(&self, indices: &[usize]) -> Vec<Ipv4Addr> {
        indices.iter().map(|index| self.host(*index).address()).collect()
    }

    pub fn pod_ips(&self) -> Vec<Ipv4Addr> {
        self.pods.iter().map(|pod| pod.host.address()).collect()
    }

    pub fn index_of(&self, addr: &str) -> Option<usize> {
        self.topology.servers.iter().position(|server| server.addr().to_string() == addr)
    }

    /// Returns the status of the MysqlCluster.
    pub async fn status(&self) -> anyhow::Result<Value> {
        let found = self.kubernetes.get("MysqlCluster", SHOP).await?.context("there is no MysqlCluster")?;
        Ok(found.data.get("status").cloned().unwrap_or_default())
    }

    /// Returns all MysqlFailovers except those for intermediate primaries, sorted by epoch.
    pub async fn objects(&self) -> anyhow::Result<Vec<Value>> {
        let records = self.kubernetes.list("MysqlFailover").await?.into_iter().map(|record| record.data);
        let mut all: Vec<_> = records.filter(|record| record["spec"]["role"] != "IntermediatePrimary").collect();
        all.sort_by_key(|record| record["status"]["epoch"].as_i64());
        Ok(all)
    }

    /// Returns the status of each MysqlFailover of a primary that has a status, sorted by epoch.
    pub async fn records(&self) -> anyhow::Result<Vec<Value>> {
        Ok(self
            .objects()
            .await?
            .into_iter()
            .filter_map(|mut record| record.get_mut("status").map(Value::take))
            .collect())
    }

    /// Returns the index of the primary according to the cluster status.
    pub async fn primary(&self) -> anyhow::Result<usize> {
        let status = self.status().await?;
        let addr = status["primary"].as_str().unwrap_or_default();
        self.index_of(addr).with_context(|| format!("the primary is {addr:?}"))
    }

    /// Returns the addresses to which the primary's Service points.
    pub async fn routed(&self) -> anyhow::Result<Vec<String>> {
        let slices = self.kubernetes.list("EndpointSlice").await?;
        let endpoints = slices.iter().filter_map(|slice| slice.data["endpoints"].as_array()).flatten();
        Ok(endpoints.filter_map(|one| one["addresses"][0].as_str().map(str::to_owned)).collect())
    }

    /// Returns the pod that holds the Lease.
    pub async fn leader(&self) -> anyhow::Result<Arc<Pod>> {
        let lease = self.kubernetes.get("Lease", "baton").await?.context("there is no Lease")?;
        let holder = holder(&lease).context("the Lease has no holder")?;
        let name = |pod: &&Arc<Pod>| holder.starts_with(&format!("operator-{}_", pod.number));
        Ok(Arc::clone(self.pods.iter().find(name).context("the Lease's holder is not an operator of this test")?))
    }

    /// Returns the number of confirmed writes so far.
    pub fn acknowledged(&self) -> u64 {
        self.writers.as_ref().map_or(0, |writers| writers.history().counts().0)
    }

    /// Checks that clients can write, by waiting for 50 more confirmed rows.
    pub async fn assert_writable(&self) -> anyhow::Result<()> {
        let writers = self.writers.as_ref().context("the scenario has no writers")?;
        if writers.acknowledged(50, TIMEOUT).await { Ok(()) } else { bail!("clients cannot write; {}", self.logs()) }
    }

    /// Executes statements in order on a server. They are written for the newest MySQL and translated to the server's
    /// series.
    pub async fn sql(&self, index: usize, statements: &[&str]) -> anyhow::Result<()> {
        for statement in statements {
            self.server(index).query(&self.setup.series.words(statement)).await?;
        }
        Ok(())
    }

    /// Executes a query written for the newest MySQL and returns the first value of its result.
    pub async fn value(&self, index: usize, question: &str) -> anyhow::Result<String> {
        Ok(self.server(index).value(&self.setup.series.words(question)).await?)
    }

    /// Partitions the servers in `one` from those in `other` and, with `pods_with_other`, from the operators. Every
    /// server can still reach the test process and its own group.
    pub fn part(&self, one: &[usize], other: &[usize], pods_with_other: bool) -> anyhow::Result<()> {
        let mut far = self.ips(other);
        if pods_with_other {
            far.extend(self.pod_ips());
        }
        for index in one {
            self.host(*index).part(&far, Cut::Both)?;
        }
        Ok(())
    }

    /// Restores the network links of all servers and operators.
    pub fn heal(&self) -> anyhow::Result<()> {
        for server in &self.topology.servers {
            server.host().expect("every server has a host").heal()?;
        }
        for pod in &self.pods {
            pod.host.heal()?;
        }
        Ok(())
    }

    /// Checks whether the cluster status contains an analysis with this code.
    pub async fn shows(&self, code: &str) -> anyhow::Result<bool> {
        let status = self.status().await?;
        Ok(status["analyses"].as_array().is_some_and(|all| all.iter().any(|analysis| analysis["code"] == code)))
    }

    /// Returns the status, reason and message of a cluster condition.
    pub async fn condition(&self, kind: &str) -> anyhow::Result<(String, String, String)> {
        let status = self.status().await?;
        let conditions = status["conditions"].as_array().cloned().unwrap_or_default();
        let found = conditions.iter().find(|condition| condition["type"] == kind).cloned().unwrap_or_default();
        let text = |key: &str| found[key].as_str().unwrap_or_default().to_owned();
        Ok((text("status"), text("reason"), text("message")))
    }

    /// Saves the logs and the API server writes for debugging. Returns a text with the paths of the operators' logs,
    /// and with the report of each server that has crashed by itself.
    pub fn logs(&self) -> String {
        let kept = std::env::temp_dir().join("baton-faults");
        let _made = std::fs::create_dir_all(&kept);
        let _written = std::fs::write(kept.join(format!("{}-writes.log", self.name)), self.listed().join("\n"));
        let names = self.pods.iter().map(|pod| {
            let file = kept.join(format!("{}-{}.log", self.name, pod.number));
            let _copied = std::fs::copy(pod.log_file(), &file);
            file.display().to_string()
        });
        let crashes = self.topology.servers.iter().enumerate().filter_map(|(index, server)| {
            let log = std::fs::read(server.log()).ok()?;
            let _written = std::fs::write(kept.join(format!("{}-server-{index}.log", self.name)), &log);
            let log = String::from_utf8_lossy(&log);
            let start = log.lines().position(|line| line.contains("got signal"))?.saturating_sub(10);
            let report: Vec<_> = log.lines().skip(start).take(50).collect();
            Some(format!("\nserver {index} has crashed:\n{}\n", report.join("\n")))
        });
        format!("logs: {}{}", names.collect::<Vec<_>>().join(" "), crashes.collect::<String>())
    }
}
