//! Measures the queries just after the switchover of an update, on a slow disk, with and without the warm-up.

use std::{
    fs,
    path::Path,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use baton::testing::servers::{Account, options};
use mysql_async::{Conn, OptsBuilder, prelude::Queryable};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::{default_instances, remove};
use crate::fixture::{Cluster, MYSQL_8_4, MYSQL_8_4_AGAIN, commands::RUNTIME};

/// Rows of half a page, which makes 200 MB.
const ROWS: u64 = 25_000;
const READS_PER_SECOND: u32 = 200;
const CLIENTS: u64 = 8;
/// Pause between two queries of a client. It leaves the CPU to the server that restarts.
const THINKING: Duration = Duration::from_millis(5);
const WINDOW: Duration = Duration::from_secs(10);

/// The end of each query, and the `server_id` that answered it.
type Answers = Arc<Mutex<Vec<(Instant, u32)>>>;

#[test]
#[ignore = "a benchmark; run make bench-instances"]
fn measure_the_queries_after_an_update() {
    let [warm, cold] = ["ON", "OFF"].map(update);
    println!("\nIn the 10 s after the switchover: {warm:.0} % of the steady rate, and {cold:.0} % without the warm-up");
}

/// Returns the percentage of the steady rate.
fn update(load_at_startup: &str) -> f64 {
    let (cluster, mut instances) = (
        Cluster::namespace(&format!("benchmark-warm-{}", load_at_startup.to_lowercase())),
        default_instances(MYSQL_8_4),
    );
    instances["config"] =
        json!({ "innodb_buffer_pool_size": "512M", "innodb_buffer_pool_load_at_startup": load_at_startup });
    cluster.create(&json!({ "instances": instances }));
    cluster.settle();
    cluster.create_account();
    let fill = format!(
        "CREATE TABLE app.t (id INT PRIMARY KEY, n INT, filler VARBINARY(7000)); INSERT INTO app.t SELECT ROW_NUMBER() OVER (), 0, \
         REPEAT(RANDOM_BYTES(1000), 7) FROM information_schema.COLLATIONS a, information_schema.COLLATIONS b LIMIT {ROWS}"
    );
    cluster.sql(&cluster.primary(), &fill);
    cluster.wait_everywhere("SELECT COUNT(*) FROM app.t", &ROWS.to_string());

    let (answers, pods) = (Answers::default(), cluster.pods());
    let login = options(&cluster.service(), Account::App).pass(Some(cluster.light_load().password));
    let mut tasks =
        Vec::from_iter((0..CLIENTS).map(|seed| RUNTIME.spawn(client(login.clone(), seed, answers.clone()))));
    tasks.push(RUNTIME.spawn(throttle()));
    std::thread::sleep(2 * WINDOW);
    let steady_end = Instant::now();
    cluster.change(&json!({ "image": MYSQL_8_4_AGAIN }));
    cluster.settle_without(&pods);
    std::thread::sleep(WINDOW);
    tasks.iter().for_each(tokio::task::JoinHandle::abort);
    remove(cluster);

    let answers = answers.lock().unwrap();
    let switched = answers.iter().find(|(_, server)| *server != answers[0].1).unwrap().0;
    let count = |start: Instant| answers.iter().filter(|(at, _)| (start..start + WINDOW).contains(at)).count();
    let [steady, after] =
        [steady_end.checked_sub(WINDOW).unwrap(), switched].map(|it| u32::try_from(count(it)).unwrap());
    println!("   {steady} queries in 10 s before the update, and {after} after the switchover");
    100.0 * f64::from(after) / f64::from(steady)
}

/// Reads random rows from the primary, and changes every tenth.
async fn client(login: OptsBuilder, seed: u64, answers: Answers) {
    let mut ids = (seed * ROWS / CLIENTS..).map(|step| (step, step * 7919 % ROWS + 1));
    loop {
        let session = async {
            let mut conn = timeout(Duration::from_secs(1), Conn::new(login.clone())).await.ok()?.ok()?;
            for (step, id) in ids.by_ref() {
                if step % 10 == 0 {
                    conn.query_drop(format!("UPDATE app.t SET n = n + 1 WHERE id = {id}")).await.ok()?;
                }
                let (server, _): (u32, u32) =
                    conn.query_first(format!("SELECT @@server_id, n FROM app.t WHERE id = {id}")).await.ok()??;
                answers.lock().unwrap().push((Instant::now(), server));
                sleep(THINKING).await;
            }
            Some(())
        };
        Box::pin(session).await;
        sleep(THINKING).await;
    }
}

/// Limits the reads of each container from the volumes. A limit of cgroup v1 is not inherited, so new containers need their own.
async fn throttle() {
    let name = std::env::var("BATON_NAME").unwrap();
    let top = ["/sys/fs/cgroup/blkio", "/sys/fs/cgroup"]
        .map(|top| Path::new(top).join(&name))
        .into_iter()
        .find(|it| it.exists());
    let devices = fs::read_dir("/sys/block").unwrap().flatten().filter(|it| it.path().join("loop").exists());
    let devices =
        Vec::from_iter(devices.map(|it| fs::read_to_string(it.path().join("dev")).unwrap().trim().to_owned()));
    loop {
        limit(top.as_ref().unwrap(), &devices);
        sleep(Duration::from_millis(200)).await;
    }
}

fn limit(cgroup: &Path, devices: &[String]) {
    let children = fs::read_dir(cgroup).into_iter().flatten().flatten().map(|it| it.path()).filter(|it| it.is_dir());
    children.for_each(|child| limit(&child, devices));
    let is_server =
        |pid: &str| fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|it| it.contains("instance\0run"));
    if !fs::read_to_string(cgroup.join("cgroup.procs")).unwrap_or_default().lines().any(is_server) {
        return;
    }
    for device in devices {
        drop(fs::write(cgroup.join("blkio.throttle.read_iops_device"), format!("{device} {READS_PER_SECOND}")));
        drop(fs::write(cgroup.join("io.max"), format!("{device} riops={READS_PER_SECOND}")));
    }
}
