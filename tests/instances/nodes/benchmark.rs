//! Measures the loss and the drain of nodes with default settings, as writers on the Service see them. `make bench-nodes`
//! runs it with a release build. It prints a Markdown table, and asserts no time.

use baton::testing::writers::Config;
use serde_json::json;

use crate::fixture::{
    Cluster, MYSQL_8_4, OPERATOR_NAMESPACE,
    commands::run,
    nodes::{WORKERS, leader, uncordon, worker},
};

/// Runs `event`, and returns the longest pause between confirmed writes in seconds.
fn pause(cluster: &Cluster, heading: &str, event: impl FnOnce()) -> f64 {
    cluster.case(heading);
    let since_us = cluster.history().attempts.last().unwrap().end_us;
    event();
    cluster.writes();
    cluster.history().longest_pause_ms(since_us).unwrap() / 1000.0
}

/// Switches over so that the primary shares its node with the operator's leader, or does not.
fn place_primary(cluster: &Cluster, with_leader: bool, name: &str) {
    run("kubectl", &["--namespace", OPERATOR_NAMESPACE, "rollout", "status", "deployment/baton"], "");
    let node = leader().1;
    let fits = |instance: &String| (cluster.node(instance) == node) == with_leader;
    if !fits(&cluster.primary()) {
        cluster.switch_over(name, &cluster.address(&cluster.replicas().into_iter().find(fits).unwrap()));
        cluster.settle();
    }
}

fn power_off_primary(cluster: &Cluster, heading: &str) -> String {
    let old = cluster.primary();
    let node = cluster.node(&old);
    let seconds = pause(cluster, heading, || {
        worker("power-off", &[&node]);
        cluster.wait_for_other_primary(&old);
    });
    worker("power-on", &[&node]);
    cluster.heal();
    format!("| {heading} | {seconds:.1} s |")
}

fn drain_all(cluster: &Cluster) -> String {
    let (switchovers, failovers, mut primaries, mut longest) = (cluster.switchovers(), cluster.failovers(), 0, 0.0_f64);
    for node in WORKERS {
        primaries += usize::from(cluster.node(&cluster.primary()) == node);
        longest = longest.max(pause(cluster, &format!("drain {node}"), || {
            worker("drain", &[node]);
            uncordon(node);
            cluster.heal();
        }));
    }
    let (switchovers, failovers) =
        (cluster.switchovers().difference(&switchovers).count(), cluster.failovers() - failovers);
    format!(
        "| drain of all nodes in turn | {longest:.1} s; {primaries} drains of a primary, {switchovers} switchovers, {failovers} failovers |"
    )
}

#[test]
#[ignore = "a benchmark; run make bench-nodes"]
fn measure() {
    let cluster = Cluster::on_workers("benchmark");
    cluster.create(
        &json!({ "instances": { "count": 3, "image": MYSQL_8_4, "storage": { "size": "2Gi", "className": "node" } } }),
    );
    cluster.heal();
    cluster.create_account();
    let light = cluster.light_load();
    cluster.start_writers_with(Config {
        password: light.password,
        writers: 4,
        rate: 25,
        ..Config::new(light.addresses)
    });

    let mut rows = vec![drain_all(&cluster)];
    place_primary(&cluster, false, "apart");
    rows.push(power_off_primary(&cluster, "power-off of the primary's node"));
    place_primary(&cluster, true, "together");
    rows.push(power_off_primary(&cluster, "power-off of the node of the primary and the leader"));
    let seconds = pause(&cluster, "power-off of all nodes", || {
        worker("power-off", &WORKERS);
        worker("power-on", &WORKERS);
    });
    rows.push(format!("| power-off of all nodes, including their start | {seconds:.0} s |"));
    let (confirmed, lost) = cluster.count_rows();
    println!(
        "\n| event | longest pause |\n| --- | --- |\n{}\n| confirmed rows lost | {lost} of {confirmed} |",
        rows.join("\n")
    );
    assert_eq!(lost, 0, "confirmed rows are lost");
}
