//! One cluster in its own namespace, with writers that record every confirmed row.

pub mod commands;
mod faults;
mod load;
pub mod nodes;
mod observe;
pub mod programs;
pub mod sites;

use std::{cell::RefCell, time::Instant};

pub use baton::testing::wait::ensure;
use serde_json::{Value, json};

use self::commands::{attempt, run};
pub use self::{
    faults::manager_of,
    load::Load,
    observe::{condition, holds, items, stays, text, until},
};

pub const MYSQL_8_0: &str = "localhost/mysql:8.0";
pub const MYSQL_8_4: &str = "localhost/mysql:8.4";
/// Another name of [`MYSQL_8_4`].
pub const MYSQL_8_4_AGAIN: &str = "localhost/mysql:8.4-again";
pub const MYSQL_9_7: &str = "localhost/mysql:9.7";
/// Namespace of the Helm release `baton`, which `dev/test.sh` installs.
pub const OPERATOR_NAMESPACE: &str = "baton-system";
pub const API_VERSION: &str = "mysql.baton.dev/v1alpha1";

/// The `MysqlCluster` named `shop` and its namespace. Dropping it deletes the namespace, unless the test has failed.
pub struct Cluster {
    pub namespace: String,
    /// Whether the test acknowledges failovers, as a person could.
    attended: bool,
    load: RefCell<Load>,
    /// Start of the current case.
    case_began: RefCell<Instant>,
}

/// Returns `spec.instances` for three small servers. A volume of 512Mi has no room for a clone.
pub fn small_instances(image: &str) -> Value {
    let config = json!({
        "innodb_buffer_pool_size": "64M", "innodb_redo_log_capacity": "16M", "innodb_log_buffer_size": "4M",
    });
    json!({ "count": 3, "image": image, "storage": { "size": "1Gi" }, "config": config })
}

/// Returns the spec of most tests, with `more` merged into `instances`. With the default detection tier, a busy machine
/// can cause a failover.
pub fn small_spec(more: &Value) -> Value {
    let mut instances = small_instances(MYSQL_8_4);
    json_patch::merge(&mut instances, more);
    json!({ "instances": instances, "detection": { "tier": "Relaxed" } })
}

impl Cluster {
    /// Creates an empty namespace whose name starts with `topic`.
    pub fn namespace(topic: &str) -> Self {
        let operator = attempt("kubectl", &["--namespace", OPERATOR_NAMESPACE, "get", "deployment", "baton"], "");
        operator.unwrap_or_else(|error| panic!("the operator is not installed; run dev/test.sh instances: {error}"));
        let namespace = format!("{topic}-{}", std::process::id());
        run("kubectl", &["create", "namespace", &namespace], "");
        Self::in_namespace(namespace)
    }

    /// Uses an empty namespace that exists.
    pub fn in_namespace(namespace: String) -> Self {
        Self { namespace, attended: true, load: RefCell::default(), case_began: RefCell::new(Instant::now()) }
    }

    /// Starts a cluster from [`small_spec`], and its writers.
    pub fn start(topic: &str, more: &Value) -> Self {
        let cluster = Self::namespace(topic);
        cluster.case("create the cluster");
        cluster.create(&small_spec(more));
        cluster.settle();
        cluster.create_account();
        cluster.start_writers();
        cluster
    }

    /// Prints the time of the previous case and the heading of the next.
    pub fn case(&self, heading: &str) {
        let previous = self.case_began.replace(Instant::now());
        println!("   ({:.1} s)\n== {heading}", previous.elapsed().as_secs_f64());
    }

    /// Runs kubectl in the namespace, and returns its output or its error message.
    pub fn try_kubectl(&self, words: &[&str]) -> Result<String, String> {
        attempt("kubectl", &[&["--namespace", &self.namespace], words].concat(), "")
    }

    pub fn kubectl(&self, words: &[&str]) -> String {
        self.try_kubectl(words).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Applies a manifest in JSON or YAML.
    pub fn apply(&self, manifest: &(impl ToString + ?Sized)) {
        run("kubectl", &["--namespace", &self.namespace, "apply", "--server-side", "-f", "-"], &manifest.to_string());
    }

    /// Applies one of Baton's resources.
    pub fn apply_resource(&self, kind: &str, name: &str, spec: &Value) {
        self.apply(&json!({ "apiVersion": API_VERSION, "kind": kind, "metadata": { "name": name }, "spec": spec }));
    }

    pub fn create(&self, spec: &Value) {
        self.apply_resource("MysqlCluster", "shop", spec);
    }

    pub fn try_patch(&self, spec: &Value) -> Result<String, String> {
        let patch = json!({ "spec": spec }).to_string();
        self.try_kubectl(&["patch", "mysqlcluster", "shop", "--type=merge", "--patch", &patch])
    }

    /// Merges `spec` into the cluster's spec.
    pub fn patch(&self, spec: &Value) {
        self.try_patch(spec).unwrap_or_else(|error| panic!("{error}"));
    }

    /// Merges `instances` into `spec.instances`.
    pub fn change(&self, instances: &Value) {
        self.patch(&json!({ "instances": instances }));
    }

    pub fn try_scale(&self, count: usize) -> Result<String, String> {
        self.try_kubectl(&["scale", "mysqlcluster/shop", &format!("--replicas={count}")])
    }

    pub fn scale(&self, count: usize) {
        self.try_scale(count).unwrap_or_else(|error| panic!("{error}"));
    }

    /// Gives an annotation of the cluster a new value. This does not change the generation.
    pub fn request(&self, annotation: &str) {
        let assignment = format!("{annotation}={}", jiff::Timestamp::now());
        self.kubectl(&["annotate", "mysqlcluster", "shop", "--overwrite", &assignment]);
    }

    /// Creates a `MysqlSwitchover` to the server at `address`, and waits until it has succeeded.
    pub fn switch_over(&self, name: &str, address: &str) {
        let deadline = jiff::Timestamp::from_second(jiff::Timestamp::now().as_second() + 120).unwrap();
        let spec =
            json!({ "clusterName": "shop", "to": address, "deadline": deadline.to_string(), "maxWriteBlock": "10s" });
        self.apply_resource("MysqlSwitchover", name, &spec);
        let status = until("the end of the switchover", || {
            let status = self.get("mysqlswitchovers", name)?["status"].take();
            let running = matches!(status["phase"].as_str(), None | Some("Pending" | "Prepared" | "Running"));
            ensure(!running, format!("{} {}", status["phase"], status["message"])).map(|()| status)
        });
        assert_eq!(status["phase"], "Succeeded", "{status}");
        self.wait("the new primary", |cluster| cluster["status"]["primary"] == address);
    }

    /// Executes statements in an instance with all privileges, and returns the rows as lines.
    pub fn try_sql(&self, instance: &str, statements: &str) -> Result<String, String> {
        let client = ["mysql", "--defaults-file=/run/baton/client.cnf", "-NBe", statements];
        self.try_exec(instance, &client)
    }

    pub fn sql(&self, instance: &str, statements: &str) -> String {
        self.try_sql(instance, statements).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Executes a statement on the scratch server of an instance without data. It does not have the options of the spec.
    pub fn try_scratch_sql(&self, instance: &str, statement: &str) -> Result<String, String> {
        let client = ["mysql", "--no-defaults", "--user=root", "--socket=/run/baton/scratch.sock", "-NBe", statement];
        self.try_exec(instance, &client)
    }

    /// Runs a command in the MySQL container of an instance.
    pub fn try_exec(&self, instance: &str, command: &[&str]) -> Result<String, String> {
        self.try_kubectl(&[&["exec", instance, "--container=mysql", "--"], command].concat())
    }

    /// Prints what is needed to understand a failure. It must not panic.
    fn diagnose(&self) {
        let show = |namespace: &str, words: &[&str]| {
            let output = attempt("kubectl", &[&["--namespace", namespace], words].concat(), "");
            println!(
                "\n-- kubectl --namespace {namespace} {}\n{}",
                words.join(" "),
                output.unwrap_or_else(|error| error)
            );
        };
        let own = self.namespace.as_str();
        show(own, &["get", "mysqlcluster", "shop", "--output=yaml"]);
        let kinds = "pods,pvc,services,mysqlfailovers,mysqlswitchovers,mysqlusers,mysqldatabases,mysqlbackups";
        show(own, &["get", kinds, "--output=wide"]);
        show(own, &["events"]);
        let logs = ["logs", "--prefix", "--ignore-errors", "--selector"];
        show(own, &[&logs[..], &["mysql.baton.dev/cluster=shop", "--all-containers", "--tail=40"]].concat());
        show(OPERATOR_NAMESPACE, &["get", "pods"]);
        show(
            OPERATOR_NAMESPACE,
            &[&logs[..], &["app.kubernetes.io/instance=baton", "--previous", "--tail=30"]].concat(),
        );
        let operators = [&logs[..], &["app.kubernetes.io/instance=baton", "--tail=3000"]].concat();
        let log = attempt("kubectl", &[&["--namespace", OPERATOR_NAMESPACE], &operators[..]].concat(), "");
        let log = log.unwrap_or_else(|error| error);
        let lines: Vec<_> = log.lines().filter(|line| line.contains(own) || line.contains("ERROR")).collect();
        println!("\n-- the operator's log\n{}", lines[lines.len().saturating_sub(120)..].join("\n"));
        println!("\nthe namespace {own} is kept");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.load.take();
        if std::thread::panicking() {
            return self.diagnose();
        }
        self.case("delete the namespace");
        // Kubernetes deletes a namespace's pods minutes before its other objects, and the operator would try to recreate them.
        run("kubectl", &["delete", "mysqlclusters", "--all", "--namespace", &self.namespace, "--wait=false"], "");
        run("kubectl", &["delete", "namespace", &self.namespace, "--wait=false", "--ignore-not-found"], "");
    }
}
