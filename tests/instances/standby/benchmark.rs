//! Measures standbys and the end of an import with default settings, as writers see them. `make bench-standby` runs it
//! with a release build. It asserts no time.

use std::time::Instant;

use baton::testing::statistics::Sample;
use serde_json::{Value, json};

use super::{
    import::Source,
    pair::{self, Pair, READY, Session, head, set_role},
    replication::{Links, section},
    repository::Bucket,
};
use crate::fixture::{Cluster, MYSQL_8_4, sites::Located};

/// Number of changes of sides on each route. It is even, so that the east ends as the primary.
const CHANGES: usize = 10;

fn spec() -> Value {
    json!({ "instances": { "count": 3, "image": MYSQL_8_4, "storage": { "size": "2Gi" } } })
}

fn print(what: &str, milliseconds: impl IntoIterator<Item = f64>) {
    let Sample { count, median, max, .. } = Sample::of(milliseconds).unwrap();
    println!("| {what} | median {median:.0} ms, maximum {max:.0} ms of {count} |");
}

fn timed(action: impl FnOnce()) -> f64 {
    let began = Instant::now();
    action();
    began.elapsed().as_secs_f64() * 1000.0
}

/// Each sample of the lag begins when the last has arrived, which is the worst moment for a repository.
fn measure(pair: &Pair, route: &str, lag_samples: usize, lose_the_east: impl FnOnce()) {
    let (east, west) = (&pair.east, &pair.west);
    pair.assert_in_step(east, west);
    pair.write_to(&[east]);
    let (mut source, mut standby) = (Session::open(east, &east.primary()), Session::open(west, &head(west)));
    let lag = |_| {
        let before = source.run("SELECT @@global.gtid_executed");
        while source.run("SELECT @@global.gtid_executed") == before {}
        let wait = format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{}', 120)", source.run("SELECT @@global.gtid_executed"));
        timed(|| assert_eq!(standby.run(&wait), "0"))
    };
    print(&format!("lag by {route}"), (0..lag_samples).map(lag));

    let change = |&(from, to): &(&Located, &Located)| {
        set_role(to, "Primary");
        to.wait_for_reason(READY, "SourceWritable");
        pair.change_sides(from, to, || set_role(from, "Standby"))
    };
    print(
        &format!("change of sides by {route}"),
        [(east, west), (west, east)].iter().cycle().take(CHANGES).map(change),
    );

    pair.write_to(&[east]);
    lose_the_east();
    print(&format!("promotion after a disaster, by {route}"), [timed(|| pair::force(west))]);
}

#[test]
#[ignore = "a benchmark; run make bench-standby"]
fn by_repository() {
    let (bucket, pair) = (Bucket::start(), Pair::new("bench-bucket"));
    let (east, west) = (&pair.east, &pair.west);
    east.create(&bucket.side(east, spec(), ("east", "west"), "Primary"));
    east.settle();
    east.create_account();
    west.create(&bucket.side(west, spec(), ("west", "east"), "Standby"));
    measure(&pair, "repository", 5, || bucket.east.cut());
}

#[test]
#[ignore = "a benchmark; run make bench-standby"]
fn by_replication() {
    let (links, pair) = (Links::new(), Pair::new("bench-link"));
    for (side, role, link) in [(&pair.east, "Primary", &links.to_west), (&pair.west, "Standby", &links.to_east)] {
        let mut spec = spec();
        if role == "Primary" {
            // A new side cannot tell from a silent server that there is no other side.
            side.create(&spec);
            side.settle();
        }
        spec["standby"] = section(side, role, link, None);
        side.create(&spec);
        side.settle();
        links.connect(&pair);
    }
    pair.east.create_account();
    measure(&pair, "replication", 500, || [&links.to_west, &links.to_east].iter().for_each(|link| link.cut()));
}

#[test]
#[ignore = "a benchmark; run make bench-standby"]
fn end_of_an_import() {
    let (cluster, source, mut spec) = (Cluster::namespace("bench-import"), Source::start(), spec());
    source.remove_obstacles();
    spec["import"] = source.section(&cluster);
    cluster.create(&spec);
    cluster.wait_for_reason(READY, "Following");
    cluster.settle();
    cluster.patch(&json!({ "import": { "promote": true } }));
    print("pause at the end of an import", [source.cut_over(&cluster)]);
}
