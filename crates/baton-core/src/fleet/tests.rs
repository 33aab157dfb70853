//! Tests of parsing and pruning, with valid and broken inventories.

use super::*;

fn rows(text: &str) -> Vec<Row> {
    let column = |pair: &str| pair.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).unwrap();
    text.lines().map(|line| line.split_whitespace().map(column).collect()).collect()
}

fn read(text: &str) -> Inventory {
    Inventory::read(rows(text))
}

fn at(second: u64) -> Mono {
    Mono(second * 1000)
}

const PRUNE: Prune = Prune { after_ms: Some(60_000), keep_when_down: false, max_share: 20 };

/// Returns `count` ready objects named `c0`, `c1` and so on.
fn objects(count: usize) -> BTreeMap<String, bool> {
    (0..count).map(|index| (format!("c{index}"), true)).collect()
}

fn since(second: u64, names: &[&str]) -> BTreeMap<String, Mono> {
    names.iter().map(|name| ((*name).to_owned(), at(second))).collect()
}

fn listing(indices: impl Iterator<Item = usize>) -> Inventory {
    read(&indices.map(|index| format!("name=c{index} host=10.0.0.{index}\n")).collect::<String>())
}

#[test]
fn rows_with_the_same_name_form_one_cluster() {
    let found = read(
        "name=Shop_DB host=10.0.0.1 domain=shop.example\n\
         name=Shop_DB host=10.0.0.2 port=3307 zone=b promotion=MustNot\n\
         name=crm host=2001:db8::1",
    );
    assert_eq!(found.problems, Vec::<String>::new());
    let shop = &found.clusters["shop-db"];
    assert_eq!((shop.name.as_str(), shop.domain.as_deref()), ("Shop_DB", Some("shop.example")));
    let addrs: Vec<_> = shop.servers.iter().map(|seed| seed.addr.to_string()).collect();
    assert_eq!(addrs, ["10.0.0.1:3306", "10.0.0.2:3307"]);
    assert_eq!(shop.servers[1].promotion.as_deref(), Some("MustNot"));
    assert_eq!(found.clusters["crm"].servers[0].addr.to_string(), "[2001:db8::1]:3306");
}

#[test]
fn invalid_row_is_reported_and_does_not_affect_other_clusters() {
    for (line, why) in [
        ("host=10.0.0.9", "row 3 has no column \"name\" (found: host)"),
        ("name=shop ip=10.0.0.9", "row 3 has no column \"host\" (found: ip, name)"),
        ("name= host=10.0.0.9", "row 3 (? 10.0.0.9): the name is empty"),
        ("name=shop host=10.0.0.9 port=many", "row 3 (shop 10.0.0.9): port \"many\" is not a number"),
        ("name=shop host=10.0.0.9:3307 port=3306", "row 3 (shop 10.0.0.9:3307): the host has port 3307, but"),
        ("name=shop host=a/b", "row 3 (shop a/b): host is not"),
        ("name=shop host=a promotion=never", "row 3 (shop a): promotion \"never\" is not one of Must,"),
        ("name=shop host=a domain=a/b", "row 3 (shop a): domain \"a/b\" is not a DNS name"),
        (
            "name=SHOP host=10.0.0.9",
            "row 3 (SHOP 10.0.0.9): the names shop and SHOP would both become the MysqlCluster shop",
        ),
        ("name=crm host=10.0.0.1", "row 3 (crm 10.0.0.1): 10.0.0.1:3306 is also listed for the cluster shop"),
        ("name=;drop host=10.0.0.9", "row 3 (;drop 10.0.0.9): name \";drop\" is not a cluster name"),
    ] {
        let found = read(&format!("name=shop host=10.0.0.1 domain=shop.example\nname=hr host=10.0.0.2\n{line}"));
        assert!(found.problems.len() == 1 && found.problems[0].starts_with(why), "{line}: {:?}", found.problems);
        assert!(found.clusters.contains_key("hr"), "{line}");
        assert!(!found.clusters.contains_key("crm"), "{line}");
    }
}

#[test]
fn a_host_may_carry_its_port() {
    for (columns, addr) in [
        ("host=db:3307", "db:3307"),
        ("host=db:3307 port=3307", "db:3307"),
        ("host=db port=3307.0", "db:3307"),
        ("host=[2001:db8::1]:3307", "[2001:db8::1]:3307"),
        ("host=[2001:db8::1]", "[2001:db8::1]:3306"),
        ("host=2001:db8::1:3307", "[2001:db8::1:3307]:3306"),
    ] {
        assert_eq!(read(&format!("name=shop {columns}")).clusters["shop"].servers[0].addr.to_string(), addr);
    }
}

#[test]
fn two_rules_for_one_server_are_a_problem() {
    let found = read("name=shop host=db promotion=MustNot\nname=shop host=DB:3306 promotion=prefer");
    let problem = "row 2 (shop DB:3306): the server is listed twice, with promotion \"MustNot\" and \"Prefer\"";
    assert_eq!((found.problems, found.clusters.len()), (vec![problem.to_owned()], 0));
}

#[test]
fn problems_past_the_limit_are_counted() {
    let mut problems = Problems::of(&read(&"a=1\n".repeat(100)));
    problems.push("one more".to_owned());
    assert_eq!(problems.count(), 101);
    let lines = problems.into_lines();
    assert_eq!((lines.len(), lines[19].as_str()), (20, "and 82 more problems"));
}

#[test]
fn the_order_of_lines_does_not_matter() {
    let lines = ["name=shop host=10.0.0.1", "name=crm host=10.0.0.3", "name=shop host=10.0.0.2 domain=shop.example"];
    let turned: Vec<_> = lines.iter().rev().copied().collect();
    assert_eq!(read(&lines.join("\n")), read(&turned.join("\n")));
}

#[test]
fn unknown_column_does_not_change_the_inventory() {
    let seen = |first: u8, second: u8| {
        read(&format!("name=shop host=10.0.0.1 checked={first}\nname=shop host=10.0.0.2 checked={second}"))
    };
    assert_eq!(seen(1, 2), seen(2, 1));
}

#[test]
fn unlisted_cluster_is_pruned_after_the_delay() {
    let (left, all) = (listing(1..10), objects(10));
    let of =
        |missing: &BTreeMap<String, Mono>, prune: &Prune, now| decide_pruning(&left, &all, missing, 0, prune, at(now));
    let first = of(&BTreeMap::new(), &PRUNE, 0);
    assert_eq!((&first.missing, first.remove.len()), (&since(0, &["c0"]), 0));
    let at_once = Prune { after_ms: Some(0), ..PRUNE };
    assert!(of(&BTreeMap::new(), &at_once, 0).remove.is_empty(), "a single read prunes nothing");
    assert!(of(&first.missing, &PRUNE, 59).remove.is_empty());
    assert_eq!(of(&first.missing, &PRUNE, 60).remove, ["c0".to_owned()].into());
    assert!(of(&first.missing, &Prune { after_ms: None, ..PRUNE }, 99_999).remove.is_empty());
    assert_eq!(
        decide_pruning(&listing(0..10), &all, &first.missing, 0, &PRUNE, at(60)),
        PruneDecision::default(),
        "the cluster is listed again"
    );
}

#[test]
fn cluster_that_is_down_is_not_pruned_with_keep_when_down() {
    let (left, mut all, missing) = (listing(1..10), objects(10), since(0, &["c0"]));
    all.insert("c0".to_owned(), false);
    let removed = |prune: &Prune| decide_pruning(&left, &all, &missing, 0, prune, at(60)).remove.len();
    assert_eq!((removed(&Prune { keep_when_down: true, ..PRUNE }), removed(&PRUNE)), (0, 1));
}

/// A broken inventory also restarts the pruning delay.
#[test]
fn broken_inventory_prunes_nothing() {
    let (all, missing) = (objects(10), since(0, &["c0", "c1", "c2"]));
    for (inventory, mistakes, why) in [
        (Inventory::default(), 0, "the inventory lists no cluster"),
        (listing(3..10), 0, "the inventory omits 3 of 10 clusters, more than prune.maxShare (20%)"),
        (
            listing(1..10),
            1,
            "the inventory omits 1 cluster, but pruning is suspended until the fleet's other problems are fixed",
        ),
        (
            Inventory { partial: Some("9 of 10 rows".to_owned()), ..listing(1..10) },
            0,
            "the inventory omits 1 cluster, but",
        ),
    ] {
        let found = decide_pruning(&inventory, &all, &missing, mistakes, &PRUNE, at(99_999));
        assert!(found.held.as_ref().is_some_and(|held| held.starts_with(why)), "{found:?}");
        assert!(found.remove.is_empty() && found.missing.is_empty(), "{found:?}");
    }
    assert_eq!(
        decide_pruning(&listing(2..10), &all, &missing, 0, &PRUNE, at(99_999)).remove.len(),
        2,
        "this share may be pruned at once"
    );
    let none = Prune { max_share: 0, ..PRUNE };
    assert!(decide_pruning(&listing(1..10), &all, &missing, 0, &none, at(99_999)).held.is_some());
}
