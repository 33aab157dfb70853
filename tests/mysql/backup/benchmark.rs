//! `make bench-backups`: compares a restore with the standard tools, and a replay with the primary and with `mysqlbinlog`. It
//! also measures a long history, the lag of the archive and the memory of Baton's processes. `BATON_GB` sets the size of the
//! restore.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use baton::{
    backup::plan::Target,
    core::instances::protocol::Phase,
    testing::{
        conda,
        folder::Folder,
        process::run,
        series::Series,
        storage::{KEY, KEY_ID},
        topology::{Options, Topology},
    },
};
use tokio::time::sleep;

use super::{
    lab::{Archiver, HISTORY, IDENTITY, Lab, executed, peak_mib},
    long_history,
};
use crate::instance::pod::Pod;

const CONFIG: &[(&str, &str)] = &[("innodb_buffer_pool_size", "512M"), ("innodb_redo_log_capacity", "100M")];
/// A table of about 100 MB. Its rows have 1 KB, half of it random.
const TABLE: &str = "SET sql_log_bin = 0, cte_max_recursion_depth = 100000; CREATE TABLE app.NAME (id INT PRIMARY KEY, pad VARCHAR(1000)); \
    INSERT INTO app.NAME WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 92000) \
    SELECT i, CONCAT(HEX(RANDOM_BYTES(240)), REPEAT('text ', 96)) FROM n";
const SYSBENCH: &str =
    "--mysql-host=127.0.0.1 --mysql-user=sbtest --mysql-password=sbtest --tables=4 --table-size=50000 --threads=16";

fn options(replicas: u32, more: &[&str]) -> Options {
    let more =
        CONFIG.iter().map(|(name, value)| format!("--{name}={value}")).chain(more.iter().map(|it| (*it).to_owned()));
    Options { more: more.collect(), ..Options::new(Series::Mysql84, replicas) }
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

/// Runs a script with MySQL's clients, age, zstd and sysbench, and returns its time.
fn timed(script: &str) -> Duration {
    let folders =
        ["mysqldump", "age"].map(|name| Path::new(&conda::program(name).unwrap().unwrap()).with_file_name("env/bin"));
    let applications = run(concat!(env!("CARGO_MANIFEST_DIR"), "/dev/applications/fetch.sh"), &[]).unwrap();
    let (path, started) = (
        format!("PATH=$PATH:{}:{}:{}/bin", folders[0].display(), folders[1].display(), applications.trim()),
        Instant::now(),
    );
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
async fn restore_beside_the_standard_tools() {
    let gigabytes: u32 = std::env::var("BATON_GB").map_or(10, |text| text.parse().unwrap());
    let (mut lab, size) = (Lab::with(options(0, &["--innodb-doublewrite=OFF"])).await, format!("{gigabytes} GB"));
    lab.config = CONFIG;
    lab.primary().query("ALTER INSTANCE DISABLE INNODB REDO_LOG").await.unwrap();
    let fill = async |half: u32| {
        for index in 0..gigabytes * 5 {
            lab.slow_query(&TABLE.replace("NAME", &format!("big{half}_{index}"))).await;
        }
    };
    tokio::join!(fill(0), fill(1));
    lab.slow_query("ALTER INSTANCE ENABLE INNODB REDO_LOG").await;
    let (id, folder) = (back_up(&lab, &size).await, Folder::new().unwrap());
    lab.topology.servers.clear();
    timed("sync");
    let restored = restore(&lab, Target::Backup(id.clone()), &size).await.0;

    let parts = std::fs::read_dir(lab.objects().join("backups").join(&id)).unwrap().count() - 2;
    let url = format!(
        "https://127.0.0.1:{}/backups/mysql/{HISTORY}/backups/{id}/data.tar.zst.age.[0000001-{parts:07}]",
        lab.storage.port()
    );
    let (here, mysqld) = (folder.path().display(), Series::Mysql84.folder().unwrap().join("mysqld"));
    timed(&format!("sync; cd {here}; mkdir data; echo {IDENTITY} >key"));
    let unpacked = timed(&format!(
        "cd {here}; curl --silent --fail --insecure --aws-sigv4 aws:amz:us-east-1:s3 --user {KEY_ID}:{KEY} \
         --header x-amz-content-sha256:UNSIGNED-PAYLOAD '{url}' | age --decrypt --identity key | zstd --decompress | tar --extract --directory data"
    ));
    let started = timed(&format!(
        "cd {here}; {} --no-defaults --user=root --datadir={here}/data --socket={here}/s --skip-networking --mysqlx=OFF 2>log & \
         trap 'kill -9 $!' EXIT; timeout 600 sh -c 'until grep -q \"ready for connections\" log; do sleep 0.05; done'",
        mysqld.display()
    ));
    let ratio = restored.div_duration_f64(unpacked + started);
    println!(
        "{size}: the tools unpack in {unpacked:.1?}, and a server starts in {started:.1?}; the restore takes {ratio:.2} times as long"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark; make bench-backups runs it"]
async fn replay_beside_the_primary_and_mysqlbinlog() {
    let mut lab = Lab::with(Options { durable: true, ..options(0, &[]) }).await;
    let (folder, sysbench) =
        (Folder::new().unwrap(), format!("sysbench {SYSBENCH} --mysql-port={}", lab.primary().addr().port()));
    lab.config = CONFIG;
    lab.primary()
        .query("CREATE DATABASE sbtest; CREATE USER sbtest IDENTIFIED BY 'sbtest'; GRANT ALL ON sbtest.* TO sbtest")
        .await
        .unwrap();
    let client = |port: u16| format!("--no-defaults -h127.0.0.1 -P{port} -ubaton -pbaton --get-server-public-key");
    let (source, here) = (client(lab.primary().addr().port()), folder.path().display());
    timed(&format!("mysql {source} -usbtest -psbtest -e 'DO 1'; {sysbench} oltp_write_only prepare"));
    let archiver = lab.protect().await;
    // The other server has the options of Baton's replay that mysqlbinlog can use too.
    let other =
        Topology::start(&options(0, &["--skip-log-bin", "--log-slave-updates=OFF", "--innodb-doublewrite=OFF"]))
            .await
            .unwrap();
    let target = client(other.servers[0].addr().port());
    timed(&format!(
        "mysqldump {source} --set-gtid-purged=OFF --databases sbtest >{here}/dump.sql; mysql {target} <{here}/dump.sql"
    ));

    let before = executed(lab.primary()).await;
    lab.primary().query("FLUSH LOCAL BINARY LOGS").await.unwrap();
    let written = timed(&format!("{sysbench} --time=30 oltp_write_only run"));
    let (count, peak) = (executed(lab.primary()).await.subtract(&before).count(), peak_mib(archiver.0.process.pid()));
    archiver.catches_up(&lab).await;
    let replayed = restore(&lab, Target::Latest, "oltp_write_only").await.1;
    let file: String = lab.primary().query("SHOW BINARY LOGS").await.unwrap().pop().unwrap().get(0).unwrap();
    let piped = timed(&format!("mysqlbinlog {source} --read-from-remote-server {file} | mysql {target}"));
    assert!(executed(&other.servers[0]).await.contains(&executed(lab.primary()).await.subtract(&before)));
    let [primary, tool] = [written, piped].map(|time| time.div_duration_f64(replayed));
    println!(
        "{count} transactions: written in {written:.1?}, replayed in {replayed:.1?}, by mysqlbinlog in {piped:.1?}"
    );
    println!(
        "the replay is {primary:.1} times as fast as the primary, and {tool:.1} times as fast as mysqlbinlog; archiver: {peak} MiB"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark; make bench-backups runs it"]
async fn long_history_with_40_ms_per_request() {
    for (what, took, requests, peak) in long_history::measure(Duration::from_millis(40), true).await {
        println!("{what} after {took:.1?} and {requests} requests; peak memory {peak} MiB");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark; make bench-backups runs it"]
async fn lag_across_a_failover() {
    let mut lab = Lab::with(options(1, &[])).await;
    lab.assignment.interval_ms = 10_000;
    let archiver = lab.archiver();
    archiver.catches_up(&lab).await;
    println!("largest archive lag across a failover: {} ms", largest_lag(&mut lab, &archiver).await);
}
