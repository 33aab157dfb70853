//! Checks that `docs/rbac.md` lists exactly the RBAC permissions that the chart grants.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;
use serde_json::Value;

use super::read;

/// Pairs of resource and verb, by role name.
type Rights = BTreeMap<String, BTreeSet<(String, String)>>;

/// Returns the strings of a JSON array.
fn words(value: &Value) -> Vec<&str> {
    value.as_array().into_iter().flatten().map(|word| word.as_str().unwrap()).collect()
}

/// Returns the permissions that the roles in a manifest file grant.
fn granted(file: &str) -> Rights {
    let mut rights = Rights::new();
    let text = read(file);
    let roles = text.split("\n---\n").filter(|text| Regex::new("(?m)^kind: (Cluster)?Role$").unwrap().is_match(text));
    for role in roles.map(|text| serde_saphyr::from_str::<Value>(text).unwrap()) {
        let all = rights.entry(role["metadata"]["name"].as_str().unwrap().to_owned()).or_default();
        for rule in role["rules"].as_array().unwrap() {
            let by_name = if rule["resourceNames"].is_null() { "" } else { " by name" };
            for (group, resource) in words(&rule["apiGroups"])
                .into_iter()
                .flat_map(|group| words(&rule["resources"]).into_iter().map(move |resource| (group, resource)))
            {
                let own = group.is_empty() || group == "mysql.baton.dev";
                let name = if own { resource.to_owned() } else { format!("{resource}.{group}") };
                all.extend(words(&rule["verbs"]).iter().map(|verb| (format!("{name}{by_name}"), (*verb).to_owned())));
            }
        }
    }
    rights
}

/// Returns the documented permissions. `counts` selects rows by their last column, which names the option that enables
/// the permission.
fn documented(counts: impl Fn(&str) -> bool) -> Rights {
    let page = read("docs/rbac.md");
    let mut rights = Rights::new();
    for section in page.split("\n### ").skip(1) {
        let role = section.lines().next().unwrap().split('`').nth(1).expect("a heading names a role").to_owned();
        for row in section.lines().filter(|line| line.starts_with("| `")) {
            let cells: Vec<_> = row.trim_matches('|').split('|').map(str::trim).collect();
            let [resources, verbs, why, with] = cells.as_slice() else { panic!("four cells: {row}") };
            assert!(!why.is_empty(), "no reason: {row}");
            if !counts(with) {
                continue;
            }
            let all = rights.entry(role.clone()).or_default();
            for resource in resources.split(", ") {
                for verb in verbs.split(", ") {
                    assert!(
                        all.insert((resource.replace('`', ""), verb.to_owned())),
                        "listed twice: {verb} {resource}"
                    );
                }
            }
        }
    }
    rights
}

#[test]
fn every_right_of_the_chart_is_explained() {
    assert_eq!(documented(|_| true), granted("tests/chart/everything.yaml"), "left: docs/rbac.md, right: the chart");
    assert_eq!(
        documented(str::is_empty),
        granted("manifests/baton.yaml"),
        "left: docs/rbac.md, right: the chart's defaults"
    );
}
