//! `make bench-backups`: compares a restore with a `mysqldump` and a replay with `mysqlbinlog`, and measures the lag of the
//! archive and the memory of Baton's processes. Both sides of a ratio use the same server options.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use baton::{
    backup::plan::Target,
    core::instances::protocol::Phase,
    testing::{conda, folder::Folder, process::run, series::Series, topology::Options, topology::Topology},
};
use tokio::time::sleep;

use super::lab::{Archiver, Lab, executed};
use crate::instance::pod::Pod;

/// Rows of about 1 KB, half of it random, that make 100 MB.
const ROWS_PER_100_MB: u32 = 100_000;
const TRANSACTIONS: u32 = 20_000;
const TABLE: &str = "CREATE TABLE app.big (id INT PRIMARY KEY, k INT, c CHAR(40), pad VARCHAR(1000), KEY (k))";

/// Returns the peak resident memory of a process in MiB, or 0 if it has ended.
fn peak_mib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("0");
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
}

async fn load(lab: &Lab, batches: std::ops::Range<u32>) {
    for batch in batches {
        let statement = format!(
            "SET cte_max_recursion_depth = 1000000; INSERT INTO app.big WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 \
             FROM n WHERE i < {ROWS_PER_100_MB}) SELECT i + {batch} * {ROWS_PER_100_MB}, RAND() * 1000000, HEX(RANDOM_BYTES(20)), \
             CONCAT(HEX(RANDOM_BYTES(220)), REPEAT('text ', 90)) FROM n"
        );
        lab.slow_query(&statement).await;
    }
}

/// Returns the ID of a new backup.
async fn back_up(lab: &Lab, size: &str) -> String {
    let (mut job, started, mut peak) = (lab.job(&[]), Instant::now(), 0);
    while job.process.is_running() {
        job.assign::<String>(lab).await;
        peak = peak.max(peak_mib(job.process.pid()));
        sleep(Duration::from_millis(100)).await;
    }
    let stored = job.result(lab).await.backup.unwrap();
    println!("{size}: backup in {:.1?}, {} MiB stored, peak memory {peak} MiB", started.elapsed(), stored.bytes >> 20);
    stored.id
}

/// Returns the time from the request to a running server, and the part of it in which the archive was replayed.
async fn restore(lab: &Lab, target: Target, size: &str) -> (Duration, Duration) {
    let pod = lab.pod();
    pod.reaches(Phase::Waiting).await;
    let started = Instant::now();
    let (restored, replay) = tokio::join!(lab.restore(&pod, target), replay_time(&pod));
    let (took, replayed) = (started.elapsed(), restored.unwrap().replayed);
    println!(
        "{size}: restore with {replayed} transactions in {took:.1?}, peak memory {} MiB",
        peak_mib(pod.process.pid())
    );
    (took, replay)
}

async fn replay_time(pod: &Pod) -> Duration {
    let step = |report: &baton::core::instances::protocol::Report| report.restoring.clone().unwrap_or_default();
    pod.reports("the replay", |it| ["replaying", "finishing"].iter().any(|name| step(it).starts_with(name))).await;
    let started = Instant::now();
    pod.reports("the end of the replay", |it| !step(it).starts_with("replaying")).await;
    started.elapsed()
}

fn timed(script: &str) -> Duration {
    let (started, tools) = (Instant::now(), conda::program("mysqldump").unwrap().unwrap());
    let path = format!("PATH={}:$PATH", Path::new(&tools).with_file_name("env/bin").display());
    run("bash", &["-euo", "pipefail", "-c", &format!("{path}; {script}")]).unwrap();
    started.elapsed()
}

/// Returns the largest lag, as the archiver reports it, while one row per second is written and the primary fails.
async fn largest_lag(lab: &mut Lab, archiver: &Archiver) -> u64 {
    let mut largest = 0;
    for second in 1..=40 {
        if second == 18 {
            lab.fail_over().await;
        }
        lab.insert(second..=second).await;
        sleep(Duration::from_secs(1)).await;
        largest = largest.max(archiver.wait(lab, "a report", |_| true).await.lag_ms);
    }
    largest
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark; make bench-backups runs it"]
async fn restore_and_archive() {
    let fast = ["--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=OFF", "--innodb-buffer-pool-size=512M"];
    let more = fast.into_iter().chain(["--innodb-redo-log-capacity=100M"]).map(str::to_owned).collect();
    let options = Options { more, ..Options::new(Series::Mysql84, 1) };
    let (mut lab, folder) = (Lab::with(options.clone()).await, Folder::new().unwrap());
    lab.config = &[("innodb_buffer_pool_size", "512M"), ("innodb_redo_log_capacity", "100M")];
    let archiver = lab.archiver();
    archiver.catches_up(&lab).await;
    lab.primary().query(TABLE).await.unwrap();
    let mut restored = Duration::ZERO;
    for (size, batches) in [("100 MB", 0..1), ("1 GB", 1..10)] {
        load(&lab, batches).await;
        archiver.catches_up(&lab).await;
        println!("{size}: archiver's peak memory {} MiB", peak_mib(archiver.0.process.pid()));
        restored = restore(&lab, Target::Backup(back_up(&lab, size).await), size).await.0;
    }
    let client = |port: u16| format!("--no-defaults -h127.0.0.1 -P{port} -ubaton -pbaton --get-server-public-key");
    let (source, here) = (client(lab.primary().addr().port()), folder.path().display());
    timed(&format!("mysqldump {source} --single-transaction --set-gtid-purged=OFF app >{here}/dump.sql"));
    let unlogged =
        options.more.iter().cloned().chain(["--skip-log-bin".into(), "--log-slave-updates=OFF".into()]).collect();
    let other = Topology::start(&Options { more: unlogged, ..Options::new(Series::Mysql84, 0) }).await.unwrap();
    let target = client(other.servers[0].addr().port());
    let loaded = timed(&format!("mysql {target} app <{here}/dump.sql"));
    println!(
        "1 GB: mysqldump loaded in {loaded:.1?}; the restore is {:.1} times as fast",
        loaded.div_duration_f64(restored)
    );

    let before = executed(lab.primary()).await;
    lab.primary().query("FLUSH LOCAL BINARY LOGS").await.unwrap();
    let transaction = |id: u32| {
        format!("BEGIN; UPDATE app.big SET k = k + 1 WHERE id = {id} * 7; INSERT INTO app.other VALUES ({id}); COMMIT;")
    };
    lab.slow_query(&(1..=TRANSACTIONS).map(transaction).collect::<String>()).await;
    assert_eq!(executed(lab.primary()).await.subtract(&before).count(), u64::from(TRANSACTIONS));
    archiver.catches_up(&lab).await;
    lab.topology.caught_up(&lab.topology.servers[1], lab.primary()).await.unwrap();
    let replayed = restore(&lab, Target::Latest, "1 GB").await.1;
    let file: String = lab.primary().query("SHOW BINARY LOGS").await.unwrap().pop().unwrap().get(0).unwrap();
    let piped = timed(&format!("mysqlbinlog {source} --read-from-remote-server {file} | mysql {target}"));
    assert_eq!(other.servers[0].value("SELECT COUNT(*) FROM app.other").await.unwrap(), TRANSACTIONS.to_string());
    println!(
        "replay in {replayed:.1?}, mysqlbinlog in {piped:.1?}: {:.1} times as fast",
        piped.div_duration_f64(replayed)
    );

    lab.assignment.interval_ms = 10_000;
    println!("largest archive lag across a failover: {} ms", largest_lag(&mut lab, &archiver).await);
}
