//! A primary that fails under writers rejoins without a clone. `BATON_TIMES` repeats the faults, and `BATON_IMAGE` selects
//! the MySQL image.

use std::{env, time::Instant};

use baton::testing::writers::Config;
use serde_json::json;

use crate::fixture::{Cluster, MYSQL_8_4, nodes::worker};

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    Freeze,
    PodLoss,
    PodFreeze,
    Partition,
    PowerLoss,
}

const FAULTS: [Fault; 6] =
    [Fault::Kill, Fault::Freeze, Fault::PodLoss, Fault::PodFreeze, Fault::Partition, Fault::PowerLoss];

#[test]
fn failed_primary_rejoins_without_a_clone_and_with_equal_data() {
    let times: usize = env::var("BATON_TIMES").map_or(1, |it| it.parse().unwrap());
    let image = env::var("BATON_IMAGE").unwrap_or_else(|_| MYSQL_8_4.to_owned());
    let cluster = Cluster::start_on_workers("rewind", "node", &json!({ "image": image }));
    let (mut cuts, mut cloned) = (0, Vec::new());
    for fault in FAULTS.into_iter().cycle().take(FAULTS.len() * times) {
        cluster.start_writers_with(Config { writers: 32, rate: 4, ..cluster.light_load() });
        let (old, claims, rebuilt) = (cluster.primary(), cluster.instances(), cluster.status()["rebuilt"].take());
        let began = fail_over(&cluster, fault);
        cluster.acknowledge_failovers().unwrap();
        cluster.settle();
        let (took, cut) = (began.elapsed(), cluster.last_cut());
        let is_cloned = cluster.instances() != claims || cluster.status()["rebuilt"] != rebuilt;
        println!("   {fault:?} of {old}: healthy after {took:.1?}; cloned: {is_cloned}; cut: {cut:?}");
        cluster.assert_no_row_is_lost();
        cluster.assert_equal_tables();
        cuts += usize::from(cut.is_some());
        cloned.extend(is_cloned.then_some(fault));
    }
    assert!(cloned.is_empty() && cuts > 0, "{cuts} cuts, and clones after {cloned:?}");
}

/// Returns the time of the fault, once another server is the primary and the fault has ended.
fn fail_over(cluster: &Cluster, fault: Fault) -> Instant {
    cluster.wait_for_mark();
    let old = cluster.primary();
    let node = cluster.node(&old);
    let signal = |signal, programs: &[&str]| programs.iter().for_each(|it| cluster.signal(signal, &old, it));
    let began = cluster.with_waiting_commits(|| match fault {
        Fault::Kill => signal("KILL", &["mysqld"]),
        Fault::Freeze => signal("STOP", &["mysqld"]),
        Fault::PodLoss => {
            signal("KILL", &["baton"]);
            cluster.kubectl(&["delete", "pod", &old, "--wait=false"]);
        }
        Fault::PodFreeze => signal("STOP", &["mysqld", "baton"]),
        Fault::Partition => worker("partition", &[&node]),
        Fault::PowerLoss => worker("power-off", &[&node]),
    });
    cluster.wait_for_other_primary(&old);
    match fault {
        Fault::PodFreeze => signal("CONT", &["mysqld", "baton"]),
        Fault::Partition => worker("heal", &[&node]),
        Fault::PowerLoss => worker("power-on", &[&node]),
        _ => {}
    }
    began
}
