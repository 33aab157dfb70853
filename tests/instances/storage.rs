//! Volumes that fill up, grow or must be replaced.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::fixture::{Cluster, ensure, text, until};

#[test]
fn full_volumes_are_purged_and_expanded() {
    let cluster = Cluster::start("growth", &json!({}));
    let (primary, replicas) = (cluster.primary(), cluster.replicas());
    let (full, other) = (&replicas[0], &replicas[1]);

    cluster.case("binary logs are purged early only on a volume that is 90 % full");
    let oldest_log = |instance: &str| cluster.sql(instance, "SHOW BINARY LOGS").split('\t').next().unwrap().to_owned();
    let (oldest, oldest_of_other) = (oldest_log(&primary), oldest_log(other));
    cluster.assert_everywhere("FLUSH BINARY LOGS", "");
    fill(&cluster, &primary, 92);
    until("the purge", || ensure(oldest_log(&primary) != oldest, format!("{oldest} exists")));
    assert_eq!(oldest_log(other), oldest_of_other);
    cluster.on_volume(&primary, &["rm", "filler"]);
    cluster.settle();

    cluster.case("a replica's volume is full");
    let processes = cluster.processes();
    fill(&cluster, full, 99);
    let rest = cluster.try_on_volume(full, &["dd", "if=/dev/zero", "of=filler-rest", "bs=4k"]);
    assert!(rest.as_ref().is_err_and(|error| error.contains("No space left")), "{rest:?}");
    assert!(cluster.reason("VolumeFull").contains(full));
    cluster.writes();

    cluster.case("a larger size expands all volumes");
    cluster.change(&json!({ "storage": { "size": "1280Mi" } }));
    cluster.settle();
    assert!(claims(&cluster, capacity).values().all(|size| size == "1280Mi"), "{:?}", claims(&cluster, capacity));
    let after = cluster.processes();
    assert_eq!([&after[&primary], &after[other]], [&processes[&primary], &processes[other]]);
    cluster.on_volume(full, &["rm", "filler", "filler-rest"]);

    cluster.case("growTo expands a volume by a quarter when it is 80 % full");
    cluster.change(&json!({ "storage": { "growTo": "2Gi" } }));
    let mut expected = claims(&cluster, capacity);
    expected.insert(primary.clone(), "1600Mi".to_owned());
    fill(&cluster, &primary, 83);
    cluster.wait_equal("the capacities", &expected, || claims(&cluster, capacity));
    cluster.settle();
    assert_eq!(cluster.processes(), after);
    cluster.assert_no_row_is_lost();
}

#[test]
fn instances_are_replaced_if_their_claims_cannot_change() {
    let cluster = Cluster::start("classes", &json!({ "storage": { "className": "local-fixed" } }));
    for (heading, storage, class) in [
        ("a larger size in a class that cannot expand", json!({ "size": "1280Mi" }), "local-fixed"),
        ("another class", json!({ "className": "local-other" }), "local-other"),
    ] {
        cluster.case(heading);
        let before = cluster.instances();
        cluster.assert_rolls(|| cluster.change(&json!({ "storage": storage })));
        assert!(cluster.instances().is_disjoint(&before));
        cluster.wait_for_no_other_claims();
        let found =
            claims(&cluster, |claim| format!("{} {}", text(&claim["spec"]["storageClassName"]), capacity(claim)));
        assert!(found.values().all(|claim| *claim == format!("{class} 1280Mi")), "{found:?}");
    }
    cluster.assert_no_row_is_lost();
}

/// Returns a property of each instance's claim.
fn claims(cluster: &Cluster, property: impl Fn(&Value) -> String) -> BTreeMap<String, String> {
    let entry = |name: String| {
        let value = property(&cluster.get("persistentvolumeclaims", &name).unwrap());
        (name, value)
    };
    cluster.instances().into_iter().map(entry).collect()
}

fn capacity(claim: &Value) -> String {
    text(&claim["status"]["capacity"]["storage"])
}

/// Creates the file `filler`, with which a volume is `percent` full.
pub fn fill(cluster: &Cluster, claim: &str, percent: u64) {
    let report = cluster.on_volume(claim, &["df", "--block-size=1", "--output=used,avail", "."]);
    let numbers: Vec<u64> = report.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    let (used, available) = (numbers[0], numbers[1]);
    let length = (used + available) * percent / 100 - used;
    cluster.on_volume(claim, &["fallocate", "--length", &length.to_string(), "filler"]);
}
