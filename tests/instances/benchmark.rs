//! Measures instances with default settings, as writers see them. `make bench-instances` runs it with a release build.
//! It prints a Markdown table, and asserts no time.

mod size;
mod warm_up;

use std::{
    fs,
    thread::sleep,
    time::{Duration, Instant},
};

use baton::{
    api::mysql_cluster::instances::names::ANNOTATION_RESTART,
    testing::{
        bank::{Bank, INCONSISTENCIES},
        history::ms,
        servers::{Account, options},
        statistics::Sample,
        writers::Config,
    },
};
use serde_json::{Value, json};

use crate::{
    access, adoption,
    fixture::{
        Cluster, MYSQL_8_4, MYSQL_8_4_AGAIN, MYSQL_9_7,
        commands::{self, RUNTIME},
        ensure, holds, items, manager_of, until,
    },
};

const WRITERS: u32 = 4;
/// Rows per second of each writer. Together they confirm a row every 10 ms, which is the resolution of a pause.
const RATE: u32 = 25;
/// Number of connections through the proxy.
const CONNECTIONS: u32 = 64;
/// Pause between the transfers of each of them.
const THINKING: Duration = Duration::from_millis(200);
/// Time over which the managers' use of the CPU is averaged.
const SAMPLE: Duration = Duration::from_secs(30);
/// Unit of the times in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

/// The rows of the result: what was measured, its value and its target.
#[derive(Default)]
struct Table(Vec<[String; 3]>);

impl Table {
    fn add(&mut self, what: &str, measured: String, target: &str) {
        println!("   {what}: {measured}");
        self.0.push([what.to_owned(), measured, target.to_owned()]);
    }

    /// Runs `change`, and adds a row with the pauses between confirmed writes. Returns the duration in seconds.
    fn pauses(&mut self, cluster: &Cluster, what: &str, target: &str, change: impl FnOnce()) -> f64 {
        cluster.case(what);
        let since_us = cluster.history().attempts.last().unwrap().end_us;
        let began = Instant::now();
        change();
        let (seconds, history) = (began.elapsed().as_secs_f64(), cluster.history());
        let pauses: Vec<_> = history.pauses(since_us).into_iter().map(|(start, end)| ms(end - start)).collect();
        let over = |limit_ms: f64| pauses.iter().filter(|pause| **pause > limit_ms).count();
        let moves = history.gaps().into_iter().filter(|gap| gap.first_us > since_us);
        let moves: Vec<_> = moves.map(|gap| format!("{:.0} ms", gap.gap_ms)).collect();
        let measured = format!(
            "longest {:.0} ms; {} over 0.1 s and {} over 0.5 s in {seconds:.0} s; change of primary: {}",
            history.longest_pause_ms(since_us).unwrap(),
            over(100.0),
            over(500.0),
            if moves.is_empty() { "none".to_owned() } else { moves.join(", ") },
        );
        self.add(&format!("writes blocked by {what}"), measured, target);
        seconds
    }
}

#[test]
#[ignore = "a benchmark; run make bench-instances"]
fn measure() {
    let mut table = Table::default();
    let counts = [measure_instances(&mut table), measure_adoption(&mut table)];
    let (confirmed, lost) = (counts[0].0 + counts[1].0, counts[0].1 + counts[1].1);
    table.add("confirmed rows lost", format!("{lost} of {confirmed}"), "0");
    println!("\n{WRITERS} writers insert {RATE} rows per second each.\n\n| | measured | target |\n| --- | --- | --- |");
    table.0.iter().for_each(|row| println!("| {} |", row.join(" | ")));
    assert_eq!(lost, 0, "confirmed rows are lost");
}

/// The pause is the longest transfer, because the proxy hides the change of primary from its clients.
#[test]
#[ignore = "a benchmark; run make bench-instances"]
fn measure_an_update_through_the_proxy() {
    let cluster = Cluster::namespace("benchmark-proxy");
    cluster.create(&json!({ "instances": default_instances(MYSQL_8_4) }));
    cluster.settle();
    let (shell, password) = (cluster.create_bank(), cluster.secret("bank")["password"].clone());
    cluster.turn_proxy_on();
    let login = options(&cluster.service(), Account::App).user(Some("bank")).pass(Some(password)).db_name(Some("bank"));
    let bank = RUNTIME.block_on(async { Bank::on_tables(&[login], CONNECTIONS, THINKING) });
    RUNTIME.block_on(bank.progress(Duration::from_secs(60))).unwrap();

    cluster.case("an update of the image");
    let (pods, began) = (cluster.pods(), Instant::now());
    cluster.change(&json!({ "image": MYSQL_8_4_AGAIN }));
    cluster.settle_without(&pods);
    let transfers = RUNTIME.block_on(bank.stop());
    let during = transfers.iter().filter(|it| (it.began + it.took).into_std() > began);
    let Sample { count, median, max, .. } = Sample::of(during.map(|it| it.took.as_secs_f64() * 1000.0)).unwrap();
    let errors: Vec<_> = transfers.iter().filter_map(|it| it.error.as_ref()).collect();
    println!(
        "\nAn update of the image in {:.0} s, with {CONNECTIONS} connections through the proxy: {count} transfers, median \
         {median:.0} ms, longest {max:.0} ms (target: 1 s), {} errors",
        began.elapsed().as_secs_f64(),
        errors.len(),
    );
    assert!(errors.is_empty(), "{errors:?}");
    assert_eq!(shell.try_sql("SELECT COUNT(*) FROM transfers").unwrap(), transfers.len().to_string());
    assert_eq!(shell.try_sql(INCONSISTENCIES).unwrap(), "0");
    remove(cluster);
}

/// Deletes the cluster and waits for its pods, so that the next measurement does not compete with them.
fn remove(cluster: Cluster) {
    let namespace = cluster.namespace.clone();
    drop(cluster);
    until("the removal of the pods", || {
        let pods = commands::read(&namespace, "pods", None)?;
        ensure(items(&pods["items"]).is_empty(), "some remain")
    });
}

fn default_instances(image: &str) -> Value {
    json!({ "count": 3, "image": image, "storage": { "size": "20Gi" } })
}

fn start_writers(cluster: &Cluster) {
    let light = cluster.light_load();
    let defaults = Config::new(light.addresses);
    cluster.start_writers_with(Config { password: light.password, writers: WRITERS, rate: RATE, ..defaults });
}

/// Returns the numbers of confirmed and of lost rows.
fn measure_instances(table: &mut Table) -> (u64, usize) {
    let cluster = Cluster::namespace("benchmark");
    cluster.case("apply");
    let began = Instant::now();
    cluster.create(&json!({ "instances": default_instances(MYSQL_8_4) }));
    cluster.wait("three durable servers", |object| holds(object, "UpToDate") && holds(object, "Durable"));
    table.add("apply to three durable servers", format!("{:.0} s", began.elapsed().as_secs_f64()), "60 s");
    cluster.settle();
    cluster.create_account();
    start_writers(&cluster);

    let mut usage = String::new();
    table.pauses(&cluster, "nothing, for comparison", "", || usage = managers_usage(&cluster));
    let (once, never) = ("once, under 0.5 s", "never over 0.5 s");
    let roll = |change: &dyn Fn()| {
        let pods = cluster.pods();
        change();
        cluster.settle_without(&pods);
    };
    let seconds = table.pauses(&cluster, "a rolling restart", once, || roll(&|| cluster.request(ANNOTATION_RESTART)));
    table.add("rolling restart of three", format!("{seconds:.0} s"), "60 s");
    table.pauses(&cluster, "an update of the image", once, || {
        roll(&|| cluster.change(&json!({ "image": MYSQL_8_4_AGAIN })))
    });
    for (what, count) in [("scaling from 3 to 5", 5), ("scaling from 5 to 3", 3)] {
        table.pauses(&cluster, what, never, || {
            cluster.scale(count);
            cluster.settle();
        });
    }
    table.pauses(&cluster, "a rotation of the passwords", never, || access::rotate_passwords(&cluster));
    table.pauses(&cluster, "a renewal of the certificate", never, || access::renew_certificate(&cluster));
    table.pauses(&cluster, "an upgrade from 8.4 to 9.7", once, || {
        roll(&|| cluster.change(&json!({ "image": MYSQL_9_7 })))
    });
    table.add("instance manager, the highest of three", usage, "15 MiB, 1 % of a core");
    let counts = cluster.count_rows();
    remove(cluster);
    counts
}

/// Returns the numbers of confirmed and of lost rows.
fn measure_adoption(table: &mut Table) -> (u64, usize) {
    let cluster = Cluster::namespace("benchmark-adoption");
    cluster.case("create the outside servers");
    adoption::start_outside_servers(&cluster, "Fast");
    start_writers(&cluster);
    table.pauses(&cluster, "an adoption", "once, under 0.5 s", || {
        cluster.change(&default_instances(MYSQL_9_7));
        cluster.settle();
        cluster.switch_over("in", &cluster.address(&cluster.replicas()[0]));
        cluster.settle();
        adoption::release_outside_servers(&cluster);
    });
    let counts = cluster.count_rows();
    remove(cluster);
    counts
}

/// Describes the highest memory and CPU use of the instance managers.
fn managers_usage(cluster: &Cluster) -> String {
    let managers: Vec<_> = cluster.pods().values().map(|uid| manager_of(uid)).collect();
    let read =
        |file: &str| -> Vec<_> { managers.iter().map(|it| fs::read_to_string(it.join(file)).unwrap()).collect() };
    let (before, began) = (read("stat"), Instant::now());
    sleep(SAMPLE);
    let (after, seconds) = (read("stat"), began.elapsed().as_secs_f64());
    let shares = before.iter().zip(&after).map(|(before, after)| (cpu_seconds(after) - cpu_seconds(before)) / seconds);
    let memory = |field: &str| read("status").iter().map(|status| mebibytes(status, field)).fold(0.0, f64::max);
    let percent = 100.0 * shares.fold(0.0, f64::max);
    format!(
        "{:.1} MiB resident, of which {:.1} MiB anonymous; {percent:.2} % of a core",
        memory("VmRSS:"),
        memory("RssAnon:")
    )
}

/// Returns the sum of `utime` and `stime`, which are the 12th and 13th fields after the command's name.
fn cpu_seconds(stat: &str) -> f64 {
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
    fields.skip(11).take(2).map(|ticks| ticks.parse::<f64>().unwrap()).sum::<f64>() / TICKS_PER_SECOND
}

fn mebibytes(status: &str, field: &str) -> f64 {
    let value = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    value.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
}
