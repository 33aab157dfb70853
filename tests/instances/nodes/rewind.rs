//! A primary that fails under writers rejoins without a clone. `BATON_TIMES` repeats the faults, and `BATON_IMAGE` selects
//! the MySQL image.

use std::{env, time::Instant};

use baton::testing::writers::Config;
use serde_json::json;

use crate::fixture::{Cluster, MYSQL_8_4, ensure, holds, text, until};

const FAULTS: [&str; 3] = ["kill", "freeze", "loss of the pod"];

#[test]
fn failed_primary_rejoins_without_a_clone_and_with_equal_data() {
    let times: usize = env::var("BATON_TIMES").map_or(1, |it| it.parse().unwrap());
    let image = env::var("BATON_IMAGE").unwrap_or_else(|_| MYSQL_8_4.to_owned());
    let cluster = Cluster::start("rewind", &json!({ "image": image }));
    let (claims, mut rewound) = (cluster.uids("persistentvolumeclaims"), 0);
    for fault in FAULTS.into_iter().cycle().take(FAULTS.len() * times) {
        cluster.start_writers_with(Config { writers: 32, ..cluster.light_load() });
        let (old, began) = (cluster.primary(), fail_primary(&cluster, fault));
        cluster.settle();
        let took = began.elapsed();
        cluster.stop_writers();
        assert_equal_tables(&cluster);
        let record = cluster.get("mysqlfailovers", &text(&cluster.status()["lastFailover"]["record"])).unwrap();
        let cut = &record["metadata"]["annotations"]["mysql.baton.dev/rewound"];
        println!("   {fault} of {old}: healthy after {took:.1?}; {cut}");
        rewound += usize::from(cut.is_string());
        assert!(cluster.status()["rebuilt"].is_null(), "{old} was cloned");
        assert_eq!(cluster.uids("persistentvolumeclaims"), claims, "{old} was replaced");
    }
    assert!(rewound > 0, "no failover has left a transaction to cut");
    cluster.start_writers();
    cluster.assert_no_row_is_lost();
}

/// Returns the time of the fault, once another server is the primary.
fn fail_primary(cluster: &Cluster, fault: &str) -> Instant {
    let (old, address, replicas) = (cluster.primary(), text(&cluster.status()["primary"]), cluster.replicas());
    until("the mark", || ensure(cluster.volume_has(&old, "primary.json"), "there is none"));
    // On one machine, the replicas would otherwise receive almost every commit in time.
    replicas.iter().for_each(|replica| drop(cluster.sql(replica, "STOP REPLICA IO_THREAD")));
    let (signal, program) = match fault {
        "kill" => ("KILL", "mysqld"),
        "freeze" => ("STOP", "mysqld"),
        _ => ("KILL", "baton"),
    };
    cluster.signal(signal, &old, program);
    let began = Instant::now();
    if program == "baton" {
        cluster.kubectl(&["delete", "pod", &old, "--wait=false"]);
    }
    replicas.iter().for_each(|replica| drop(cluster.try_sql(replica, "START REPLICA IO_THREAD")));
    cluster.wait("the failover", |it| it["status"]["primary"] != address && holds(it, "Ready"));
    began
}

fn assert_equal_tables(cluster: &Cluster) {
    let (primary, names) = (
        cluster.primary(),
        "SELECT GROUP_CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES \
        WHERE TABLE_SCHEMA IN ('app', 'baton') AND TABLE_NAME <> 'canary'",
    );
    let query = format!("CHECKSUM TABLE {}", cluster.sql(&primary, names));
    cluster.wait_everywhere(&query, &cluster.sql(&primary, &query));
}
