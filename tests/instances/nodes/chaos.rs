//! Random events on nodes, pods, volumes and the network, under writers and with backups. `BATON_CHAOS_SEED` selects the
//! events, and `BATON_CHAOS_SECONDS` the time after which no further round starts.

use std::{
    env,
    thread::sleep,
    time::{Duration, Instant},
};

use baton::testing::storage::{KEY, Storage};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::{
    backups::{NODE, find_drop, repository},
    fixture::{
        Cluster,
        commands::RUNTIME,
        holds,
        nodes::{WORKERS, uncordon, worker},
        small_spec,
    },
};

/// Name of an event, and the function that starts it on an instance and its node, waits, and ends it.
type Event = (&'static str, fn(&Cluster, &str, &str, &dyn Fn()));

const EVENTS: [Event; 11] = [
    ("power loss", |_, _, node, wait| between("power-off", "power-on", &[node], wait)),
    ("power loss of all nodes", |_, _, node, wait| {
        between("power-off", "power-on", &Vec::from_iter(WORKERS.into_iter().filter(|it| *it != node)), &|| {
            between("power-off", "power-on", &[node], wait);
        });
    }),
    ("shutdown", |_, _, node, wait| between("shut-down", "power-on", &[node], wait)),
    ("partition", |_, _, node, wait| between("partition", "heal", &[node], wait)),
    ("loss of the API server", |_, _, node, wait| between("cut-api", "heal", &[node], wait)),
    ("hung kubelet", |_, _, node, wait| between("hang", "heal", &[node], wait)),
    ("drain", |_, _, node, wait| {
        worker("drain", &[node]);
        wait();
        uncordon(node);
    }),
    ("deleted pod", |cluster, instance, _, _| drop(cluster.kubectl(&["delete", "pod", instance]))),
    ("crash", |cluster, instance, _, _| cluster.signal("KILL", instance, "mysqld")),
    ("killed container", |cluster, instance, _, _| cluster.signal("KILL", instance, "baton")),
    ("lost volume", |cluster, instance, node, wait| {
        between("power-off", "power-on", &[node], &|| {
            cluster.on_volume(instance, &["find", ".", "-mindepth", "1", "-delete"]);
            wait();
        });
    }),
];

fn between(start: &str, end: &str, nodes: &[&str], wait: &dyn Fn()) {
    worker(start, nodes);
    wait();
    worker(end, nodes);
}

fn setting(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |text| text.parse().unwrap())
}

fn round(cluster: &Cluster, seed: u64, number: u32) {
    let random = Vec::from_iter(Sha256::digest(format!("{seed} {number}")).into_iter().map(usize::from));
    let (name, event) = EVENTS[random[0] % EVENTS.len()];
    let (role, instance) = if random[1] % 2 == 0 {
        ("primary", cluster.primary())
    } else {
        ("replica", cluster.replicas().remove(random[2] % 2))
    };
    let wait = Duration::from_secs([0, 3, 10, 45][random[3] % 4]);
    cluster.case(&format!("seed {seed}, round {number}: {name}, {role} {instance}, {wait:?}"));
    event(cluster, &instance, &cluster.node(&instance), &|| sleep(wait));
    // The status can be older than the event, and the operator may only now be starting.
    cluster.writes();
    sleep(Duration::from_secs(12));
    cluster.heal();
    cluster.wait("the archive", |object| holds(object, "Archiving"));
    cluster.heal();
    cluster.assert_no_row_is_lost();
    let writable = |instance: &&String| cluster.try_sql(instance, "SELECT @@super_read_only").is_ok_and(|it| it == "0");
    assert!(cluster.instances().iter().filter(writable).count() <= 1, "two instances are writable");
    cluster.start_writers();
}

#[test]
fn cluster_heals_after_random_events_and_its_backups_restore() {
    let (seed, duration) = (setting("BATON_CHAOS_SEED", 1), Duration::from_secs(setting("BATON_CHAOS_SECONDS", 480)));
    let storage = RUNTIME.block_on(Storage::start_at(NODE)).unwrap();
    storage.bucket("backups").unwrap();
    let class = if seed % 2 == 1 { "node" } else { "network" };
    let cluster = Cluster::start_on_workers("chaos", class, &json!({}));
    let mut backup = repository(&cluster, &storage, KEY);
    backup["archive"] = json!({ "interval": "2s" });
    cluster.patch(&json!({ "backup": backup }));
    cluster.wait("the first backup", |object| holds(object, "BackedUp") && holds(object, "Archiving"));

    let began = Instant::now();
    (1..).take_while(|_| began.elapsed() < duration).for_each(|number| round(&cluster, seed, number));

    cluster.case("the archive restores every confirmed row");
    cluster.stop_writers();
    cluster.sql(&cluster.primary(), "DROP TABLE app.writes");
    let (end, load) = (find_drop(&cluster, "app.writes"), cluster.take_load());
    drop(cluster);
    let (cluster, mut spec) = (Cluster::on_workers("chaos-restored"), small_spec(&json!({ "count": 1 })));
    spec["restore"] = repository(&cluster, &storage, KEY);
    spec["restore"]["to"] = json!({ "beforeGtid": end });
    cluster.create(&spec);
    cluster.settle();
    cluster.give_load(load);
    cluster.assert_no_row_is_lost();
}
