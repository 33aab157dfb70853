//! Measures sysbench on three instances beside three hand-started servers. `make bench-instances` runs it with a release
//! build. It prints a Markdown table, and asserts no time.

use std::time::Instant;

use serde_json::json;

use crate::fixture::{Cluster, MYSQL_8_4, commands::run, programs::APPLICATIONS, text, until};

const WORKLOADS: [&str; 2] = ["oltp_read_write", "oltp_write_only"];
const ROUNDS: usize = 4;
const SECONDS: u32 = 10;
const THREADS: u32 = 16;
const SIZE: &str = "6Gi";
const ACCOUNT: &str =
    "CREATE DATABASE sbtest; CREATE USER sbtest IDENTIFIED BY 'sbtest'; GRANT ALL ON sbtest.* TO sbtest";

/// A primary with two replicas.
struct Servers<'a> {
    cluster: &'a Cluster,
    /// Names of the pods, with the primary first.
    pods: Vec<String>,
    /// Options with which the client in a pod logs in.
    login: &'static [&'static str],
}

impl Servers<'_> {
    fn sql(&self, index: usize, statements: &str) -> Result<String, String> {
        self.cluster.try_exec(&self.pods[index], &[&["mysql"], self.login, &["-NBe", statements]].concat())
    }

    fn host(&self) -> String {
        text(&self.cluster.get("pods", &self.pods[0]).unwrap()["status"]["podIP"])
    }

    fn sysbench(&self, workload: &str, command: &str) -> String {
        let line = format!(
            "{workload} --mysql-host={} --mysql-password=sbtest --tables=4 --table-size=50000 \
             --threads={THREADS} --time={SECONDS} --rand-type=uniform {command}",
            self.host()
        );
        run(&format!("{}/bin/sysbench", *APPLICATIONS), &Vec::from_iter(line.split(' ')), "")
    }

    /// Waits until the replicas have applied everything, and returns how long that took in seconds.
    fn drain(&self) -> f64 {
        let began = Instant::now();
        let executed = self.sql(0, "SELECT @@gtid_executed").unwrap();
        for replica in [1, 2] {
            assert_eq!(
                self.sql(replica, &format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{executed}', 280)")).unwrap(),
                "0"
            );
        }
        began.elapsed().as_secs_f64()
    }

    /// Returns the transactions per second, and the time that the replicas need afterward.
    fn measure(&self, workload: &str) -> [f64; 2] {
        let output = self.sysbench(workload, "run");
        let rate = output.split_once("transactions:").and_then(|(_, rest)| rest.split_once('(')?.1.split_once(' '));
        // The second wait is the cost of the commands alone.
        [rate.unwrap().0.parse().unwrap(), (self.drain() - self.drain()).max(0.0)]
    }
}

/// Starts three pods with the image and the kind of volume of the instances. They have MySQL's defaults, apart from GTIDs
/// and semi-sync.
fn start_by_hand(cluster: &Cluster) -> Servers<'_> {
    let pods = [0, 1, 2].map(|id| {
        let (name, mysqld) = (format!("plain-{id}"), "mysqld --no-defaults --user=root --datadir=/data/db");
        let script = format!(
            "{mysqld} --initialize-insecure && exec {mysqld} --server-id=1{id} --socket=/tmp/db.sock --gtid-mode=ON \
             --enforce-gtid-consistency --plugin-load-add='semisync_source.so;semisync_replica.so' \
             --rpl-semi-sync-source-timeout=1000000000 --rpl-semi-sync-{}-enabled",
            if id == 0 { "source" } else { "replica" }
        );
        let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": SIZE } } });
        cluster.apply(
            &json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name }, "spec": spec }),
        );
        let container = json!({
            "name": "mysql", "image": MYSQL_8_4, "command": ["sh", "-c", script],
            "resources": { "requests": { "cpu": "100m", "memory": "512Mi" } },
            "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
        });
        let volumes = json!([{ "name": "data", "persistentVolumeClaim": { "claimName": name } }]);
        let spec = json!({ "containers": [container], "volumes": volumes });
        cluster.apply(&json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec }));
        name
    });
    let servers =
        Servers { cluster, pods: pods.into(), login: &["--no-defaults", "--user=root", "--socket=/tmp/db.sock"] };
    until("the primary", || {
        servers.sql(0, "SET sql_log_bin = 0; CREATE USER repl; GRANT REPLICATION SLAVE ON *.* TO repl")
    });
    let source = format!("SOURCE_HOST = '{}', SOURCE_USER = 'repl', SOURCE_AUTO_POSITION = 1", servers.host());
    for index in [1, 2] {
        until("a replica", || servers.sql(index, &format!("CHANGE REPLICATION SOURCE TO {source}; START REPLICA")));
    }
    servers
}

#[test]
#[ignore = "a benchmark; run make bench-instances"]
fn sysbench() {
    let cluster = Cluster::namespace("throughput");
    cluster.create(&json!({ "instances": { "count": 3, "image": MYSQL_8_4, "storage": { "size": SIZE } } }));
    let plain = start_by_hand(&cluster);
    cluster.settle();
    let pods = [vec![cluster.primary()], cluster.replicas()].concat();
    let both = [Servers { cluster: &cluster, pods, login: &["--defaults-file=/run/baton/client.cnf"] }, plain];
    for servers in &both {
        servers.sql(0, ACCOUNT).unwrap();
        servers.sysbench(WORKLOADS[0], "prepare");
        servers.drain();
    }
    let rows = WORKLOADS.map(|workload| compare(&both, workload));
    println!(
        "\n| workload | instances | hand-started | ratio | backlog of the instances | of the others |\n|{}",
        " --- |".repeat(6)
    );
    rows.iter().for_each(|row| println!("{row}"));
    assert_eq!(cluster.primary(), both[0].pods[0], "the load has caused a failover");
}

/// Measures both sets of servers in turns, and returns a row of the table with the means.
fn compare(both: &[Servers<'_>; 2], workload: &str) -> String {
    let mut means = [[0.0; 2]; 2];
    for side in (0..ROUNDS).flat_map(|round| [round % 2, 1 - round % 2]) {
        let measured = both[side].measure(workload);
        println!("   {workload} on {}: {measured:.1?}", both[side].pods[0]);
        means[side]
            .iter_mut()
            .zip(measured)
            .for_each(|(mean, value)| *mean += value / f64::from(u8::try_from(ROUNDS).unwrap()));
    }
    let [[own, own_lag], [other, other_lag]] = means;
    format!("| `{workload}` | {own:.0}/s | {other:.0}/s | {:.2} | {own_lag:.1} s | {other_lag:.1} s |", own / other)
}
