//! Measures the time from the crash of a primary to three healthy instances, for a small and a large database, with a
//! rewind and with a clone. `BATON_MB` is the large size.

use std::{env, time::Instant};

use baton::testing::{statistics::Sample, writers::Config};
use serde_json::json;

use super::{default_instances, remove};
use crate::fixture::{Cluster, MYSQL_8_4};

const SMALL_MB: usize = 100;
const ROUNDS: usize = 3;
const PAUSE_ROUNDS: usize = 7;
/// Adds about 100 MB. Two rows fit into a page.
const ROWS: &str = "INSERT INTO app.ballast (filler) SELECT REPEAT(RANDOM_BYTES(1000), 7) \
    FROM information_schema.COLLATIONS a, information_schema.COLLATIONS b LIMIT 12200";

#[test]
#[ignore = "a benchmark; run make bench-instances"]
fn measure_a_rejoin() {
    let large_mb = env::var("BATON_MB").map_or(10_000, |it| it.parse().unwrap());
    let mut rows = Vec::new();
    for size_mb in [SMALL_MB, large_mb] {
        let cluster = Cluster::namespace(&format!("benchmark-{size_mb}"));
        cluster.create(&json!({ "instances": default_instances(MYSQL_8_4) }));
        load(&cluster, size_mb);
        let mut add = |what: &str, values: &[f64]| {
            let Sample { median, min, max, .. } = Sample::of(values.iter().copied()).unwrap();
            rows.push(format!("| {size_mb} MB: {what} | {median:.2} s | {min:.2} to {max:.2} s |"));
        };
        add("to three healthy instances", &[(); ROUNDS].map(|()| crash(&cluster, true, true).0));
        if size_mb == SMALL_MB {
            let pauses =
                [(); PAUSE_ROUNDS].map(|()| [true, false].map(|rewinds| crash(&cluster, rewinds, false).1 / 1000.0));
            add("the writers' pause", &pauses.map(|it| it[0]));
            add("the same with `rewind: false`", &pauses.map(|it| it[1]));
        } else {
            add("the same with a clone", &[(); ROUNDS].map(|()| crash(&cluster, false, true).0));
        }
        assert_eq!(cluster.count_rows().1, 0, "confirmed rows are lost");
        remove(cluster);
    }
    println!("\n| | median | range |\n| --- | --- | --- |\n{}", rows.join("\n"));
}

/// Fills one instance, and clones it. Through the binary log, the data would need twice the space.
fn load(cluster: &Cluster, size_mb: usize) {
    cluster.settle();
    cluster.create_account();
    let primary = cluster.primary();
    cluster.sql(&primary, "CREATE TABLE app.ballast (id INT AUTO_INCREMENT PRIMARY KEY, filler VARBINARY(7000))");
    cluster.scale(1);
    cluster.settle();
    cluster.sql(&primary, "ALTER INSTANCE DISABLE INNODB REDO_LOG");
    (0..size_mb / SMALL_MB).for_each(|_| drop(cluster.sql(&primary, &format!("SET sql_log_bin = 0; {ROWS}"))));
    cluster.sql(&primary, "ALTER INSTANCE ENABLE INNODB REDO_LOG");
    println!("   {}", cluster.on_volume(&primary, &["du", "-sh", "--si", "data/app"]));
    cluster.scale(3);
    cluster.settle();
}

/// Kills the primary under 32 writers. Returns the seconds until the cluster is healthy, and the writers' longest pause in
/// milliseconds. With `has_tail`, the primary has unconfirmed commits, and the pause includes the time for arranging that.
fn crash(cluster: &Cluster, rewinds: bool, has_tail: bool) -> (f64, f64) {
    cluster.change(&json!({ "rewind": rewinds }));
    cluster.settle();
    let light = cluster.light_load();
    cluster.start_writers_with(Config {
        password: light.password,
        writers: 32,
        rate: 10,
        ..Config::new(light.addresses)
    });
    let primary = cluster.primary();
    cluster.wait_equal("the mark", &rewinds, || cluster.volume_has(&primary, "primary.json"));
    let (old, since_us) = (cluster.primary(), cluster.history().attempts.last().unwrap().end_us);
    let kill = || cluster.signal("KILL", &old, "mysqld");
    if has_tail {
        cluster.with_waiting_commits(kill);
    } else {
        kill();
    }
    let began = Instant::now();
    cluster.wait_for_other_primary(&old);
    let pause_ms = cluster.history().longest_pause_ms(since_us).unwrap();
    cluster.settle();
    let (healthy_s, cut, rebuilt) =
        (began.elapsed().as_secs_f64(), cluster.last_cut(), cluster.status()["rebuilt"].take());
    println!("   healthy after {healthy_s:.1} s, pause {pause_ms:.0} ms; cut: {cut:?}; last rebuild: {rebuilt}");
    assert!(!has_tail || cut.is_some() == rewinds, "the crash has not had the effect that is measured");
    cluster.stop_writers();
    if cluster.instances().contains(&old) {
        forget_crashes(cluster, &old);
    }
    (healthy_s, pause_ms)
}

/// A manager delays the restart after a repeated crash, so each crash gets a new one.
fn forget_crashes(cluster: &Cluster, instance: &str) {
    let pod = cluster.pods().remove(instance);
    cluster.kubectl(&["delete", "pod", instance]);
    cluster.wait("a new pod", |_| cluster.pods().get(instance).is_some_and(|new| Some(new) != pod.as_ref()));
    cluster.wait_equal("the server", &true, || cluster.try_sql(instance, "DO 0").is_ok());
    cluster.settle();
}

/// Without a failover, a crashed primary must not wait for a verdict.
#[test]
#[ignore = "a benchmark; run make bench-instances"]
fn measure_the_restart_of_a_single_instance() {
    let cluster = Cluster::namespace("benchmark-single");
    for rewind in [true, false] {
        let mut instances = default_instances(MYSQL_8_4);
        (instances["count"], instances["rewind"]) = (json!(1), json!(rewind));
        cluster.create(&json!({ "instances": instances }));
        cluster.settle();
        if rewind {
            cluster.create_account();
            cluster.start_writers();
        }
        let restart = |_| {
            forget_crashes(&cluster, "shop-1");
            cluster.signal("KILL", "shop-1", "mysqld");
            let began = Instant::now();
            cluster.writes();
            began.elapsed().as_secs_f64()
        };
        let Sample { median, .. } = Sample::of((0..ROUNDS).map(restart)).unwrap();
        println!("\nA single instance with `rewind: {rewind}` confirms writes {median:.1} s after a crash");
    }
    remove(cluster);
}
