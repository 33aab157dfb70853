//! Inventories as people write them, oversized ones, and generated ones.

use proptest::{
    prelude::*,
    test_runner::{Config, RngSeed},
};
use serde_json::{Value, json};

use super::*;
use crate::core::fleet::{Inventory, PROBLEMS_MAX, ROWS_MAX};

/// Reads an inventory that has one page.
fn parse(body: &[u8], pointer: &str) -> Result<Inventory, String> {
    let mut reader = Reader::default();
    let page = read(body, None, pointer, &mut reader)?;
    let mut inventory = reader.finish();
    inventory.warnings.extend(page.warning);
    Ok(inventory)
}

fn sample(name: &str) -> Inventory {
    parse(&std::fs::read(format!("{}/tests/inventories/{name}.json", env!("CARGO_MANIFEST_DIR"))).unwrap(), "").unwrap()
}

/// Returns the address and promotion rule of each server of `shop`, in an inventory without problems.
fn servers(inventory: &Inventory) -> Vec<String> {
    assert_eq!(inventory.problems, Vec::<String>::new());
    let seeds = inventory.clusters["shop"].servers.iter();
    seeds.map(|seed| format!("{} {}", seed.addr, seed.promotion.as_deref().unwrap_or("-"))).collect()
}

#[test]
fn rows_are_found_at_the_pointer() {
    let body = br#"{"data": [1, {"a/b": [{" Name": "shop", "HOST": "10.0.0.1", "port": 3307, "zone": null}]}]}"#;
    let inventory = parse(body, "/data/1/a~1b").unwrap();
    assert_eq!((servers(&inventory), inventory.warnings.len()), (vec!["10.0.0.1:3307 -".to_owned()], 0));
    let hint = r#"the response has no array at ""; set source.http.pointer, for example to "/data""#;
    assert_eq!(parse(body, "").unwrap_err(), hint);
    assert_eq!(parse(body, "/data/0/x").unwrap_err(), r#"the response has no array at "/data/0/x""#);
    assert_eq!(parse(br#"{"a": [], "a": []}"#, "/a").unwrap_err(), r#"the response has the key "a" twice"#);
    for broken in ["<html>", "", r#"[{"name": "shop", "host": "10.0.0.1"}"#, "[] []"] {
        assert!(parse(broken.as_bytes(), "").unwrap_err().starts_with("the response is not valid JSON"), "{broken}");
    }
}

#[test]
fn other_spellings_are_accepted() {
    assert_eq!(servers(&sample("bom")), ["192.0.2.11:3306 -"]);
    assert_eq!(servers(&sample("host-port")), ["192.0.2.11:3307 -"]);
    assert_eq!(servers(&sample("promotion-lower-case")), ["192.0.2.11:3306 Prefer", "192.0.2.12:3306 MustNot"]);
    let domains = sample("domain-spellings");
    assert_eq!((servers(&domains).len(), domains.clusters["shop"].domain.as_deref()), (2, Some("shop.db.example")));
}

#[test]
fn a_server_that_is_listed_twice_keeps_its_rule() {
    assert_eq!(servers(&sample("server-twice")), ["192.0.2.11:3306 -", "192.0.2.12:3306 MustNot"]);
}

#[test]
fn ignored_columns_are_named() {
    let inventory = sample("unknown-columns");
    assert_eq!(servers(&inventory), ["192.0.2.11:3306 -"]);
    assert!(inventory.warnings[0].starts_with("ignored columns: mysql_port, promotion_rule ("), "{inventory:?}");
    let nested = parse(br#"[{"name": "shop", "host": "a", "zone": {"id": 1}}]"#, "").unwrap();
    assert!(nested.warnings[0].starts_with("ignored columns: zone (a list or object) ("), "{nested:?}");
}

#[test]
fn a_missing_column_is_named_with_those_that_were_found() {
    assert_eq!(sample("other-columns").problems, [r#"row 1 has no column "name" (found: cluster, ip)"#]);
    let body = br#"["shop", {"name": "a", "host": "a", "promotion": "MustNot", "Promotion": "Prefer"}]"#;
    let problems =
        ["row 1 is not a JSON object", r#"row 2 (a a): two columns are named promotion: "MustNot" and "Prefer""#];
    assert_eq!(parse(body, "").unwrap().problems, problems);
}

#[test]
fn a_comment_in_gbk_or_latin_1_changes_no_cluster() {
    // The second byte of the last GBK character is a backslash.
    for (comment, encoding) in [(&b"\xd6\xf7\xbf\xe2\xd5\x5c"[..], "GBK"), (&b"caf\xe9"[..], "Latin-1")] {
        let body = [&br#"[{"name": "shop", "host": "192.0.2.11", "note": ""#[..], comment, &br#""}]"#[..]].concat();
        let inventory = parse(&body, "").unwrap();
        assert_eq!(servers(&inventory), ["192.0.2.11:3306 -"]);
        assert!(inventory.warnings[1].contains(encoding), "{inventory:?}");
    }
}

#[test]
fn latin_1_that_is_also_valid_gbk_is_read_as_latin_1() {
    let inventory = parse(b"[{\"name\": \"shop\", \"host\": \"a\", \"zone\": \"M\xfcller\"}]", "").unwrap();
    assert_eq!(inventory.clusters["shop"].servers[0].zone.as_deref(), Some("Müller"));
    assert!(inventory.warnings[0].contains("read as Latin-1"), "{inventory:?}");
}

#[test]
fn invalid_json_in_a_guessed_encoding_names_the_encoding() {
    assert!(parse(b"[\"M\xfcller", "").unwrap_err().contains("not UTF-8 and was read as Latin-1"));
}

#[test]
fn input_past_a_limit_is_refused_with_the_limit() {
    let rows = |count: usize| format!("[{}]", vec![r#"{"a":1}"#; count].join(","));
    assert!(parse(rows(1_000_000).as_bytes(), "").unwrap_err().contains("limit of 10000 rows"));
    assert!(parse(&vec![b' '; RESPONSE_MAX + 1], "").unwrap_err().contains("limit of 16 MiB"));
    let wide = format!("[{{{}}}]", vec![r#""a":1"#; COLUMNS_MAX + 1].join(","));
    assert_eq!(parse(wide.as_bytes(), "").unwrap_err(), "row 1 has more than the limit of 4096 columns");
    let inventory = parse(rows(ROWS_MAX).as_bytes(), "").unwrap();
    assert_eq!((inventory.problems.len(), inventory.more_problems), (PROBLEMS_MAX, ROWS_MAX - PROBLEMS_MAX));
}

#[test]
fn the_largest_inventory_is_read() {
    for clusters in [1, ROWS_MAX] {
        let row = |index: usize| json!({ "name": format!("c{}", index % clusters), "host": format!("db{index}") });
        let body = (0..ROWS_MAX).map(row).collect::<Value>().to_string();
        let inventory = parse(body.as_bytes(), "").unwrap();
        assert_eq!((inventory.clusters.len(), inventory.problems.len()), (clusters, 0));
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    let deep = format!("{}1{}", r#"{"meta":"#.repeat(100_000), "}".repeat(100_000));
    let body = format!(r#"{{"meta": {deep}, "rows": [{{"name": "shop", "host": "a", "x": {deep}}}]}}"#);
    assert_eq!(servers(&parse(body.as_bytes(), "/rows").unwrap()), ["a:3306 -"]);
}

/// Cluster, host, rule and zone of a row, from sets so small that rows collide.
type Choice = (usize, usize, usize, usize);

fn choices() -> impl Strategy<Value = Vec<Choice>> {
    prop::collection::vec((0..4_usize, 0..3_usize, 0..8_usize, 0..8_usize), 0..12)
}

fn document(rows: &[Choice], untidy: bool) -> String {
    let row = |(cluster, host, rule, zone): &Choice| {
        let (name, host) = (format!("c{cluster}"), format!("db{cluster}-{host}"));
        let zone = ["Zürich", "华北"].get(*zone);
        if untidy {
            let (host, rule) = (format!("{}:3307", host.to_uppercase()), ["must_not", "PREFER "].get(*rule));
            json!({ "Name ": format!(" {name}\t"), "HOST": host, "Promotion": rule, "zone": zone, "id": [1] })
        } else {
            let rule = ["MustNot", "Prefer"].get(*rule);
            json!({ "name": name, "host": host, "port": 3307, "promotion": rule, "zone": zone })
        }
    };
    let rows: Value = rows.iter().map(row).collect();
    if untidy { format!("{rows:#}\n").replace('\n', "\r\n") } else { rows.to_string() }
}

fn encode(text: &str, encoding: usize) -> Vec<u8> {
    let marked = format!("\u{feff}{text}");
    match encoding {
        0 => marked.into_bytes(),
        1 => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        2 => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        _ => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn order_spelling_and_encoding_do_not_change_the_clusters(
        (rows, shuffled) in choices().prop_flat_map(|rows| (Just(rows.clone()), Just(rows).prop_shuffle())),
        encoding in 0..4_usize,
    ) {
        let clean = parse(document(&rows, false).as_bytes(), "").unwrap();
        let untidy = parse(&encode(&document(&shuffled, true), encoding), "").unwrap();
        prop_assert_eq!(clean.problems.is_empty(), untidy.problems.is_empty());
        prop_assert_eq!(clean.clusters, untidy.clusters);
    }

    #[test]
    fn every_row_is_in_its_cluster_or_there_is_a_problem(rows in choices()) {
        let inventory = parse(document(&rows, false).as_bytes(), "").unwrap();
        for (cluster, host, rule, _) in rows {
            let Some(listed) = inventory.clusters.get(&format!("c{cluster}")) else {
                prop_assert!(!inventory.problems.is_empty());
                continue;
            };
            let host = format!("db{cluster}-{host}");
            let seed = listed.servers.iter().find(|seed| seed.addr.host() == host).unwrap();
            prop_assert!(rule != 0 || seed.promotion.as_deref() == Some("MustNot"));
        }
    }

    #[test]
    fn a_damaged_response_gives_a_bounded_result(
        rows in choices(),
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut body = document(&rows, false).into_bytes();
        for (at, byte) in damage {
            *at.get_mut(&mut body) = byte;
        }
        let messages = parse(&body, "").map_or_else(|error| vec![error], |found| [found.problems, found.warnings].concat());
        prop_assert!(messages.len() <= PROBLEMS_MAX + 2);
        prop_assert!(messages.iter().all(|text| text.len() < 2048 && !text.contains(char::is_control)));
    }

    #[test]
    fn a_truncated_response_is_never_taken_for_a_shorter_list(rows in choices(), at in any::<prop::sample::Index>()) {
        let body = document(&rows, false).into_bytes();
        prop_assert!(parse(&body[..at.index(body.len())], "").is_err());
    }
}
