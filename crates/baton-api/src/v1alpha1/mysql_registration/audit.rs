//! Audit log of a `MysqlRegistration`. Each change appends its entries to `spec.changes` in the same API write.
//!
//! Entries use orchestrator's audit type names, because the orchestrator-compatible audit API serves them.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{AuditEntry, MaintenanceWindow, MysqlRegistrationSpec};

/// Maximum number of audit entries. The oldest are dropped first.
const ENTRIES_MAX: usize = 100;
/// Maximum length of an entry's `by` and `details` fields, in characters.
const TEXT_LEN_MAX: usize = 256;
/// Separator between the details of an entry and its expiry time.
const UNTIL: &str = ", until ";

impl AuditEntry {
    /// Creates an audit entry of type `what` for a change by the user `by`, with its `details`. Long texts are
    /// truncated. Without `server`, the entry applies to the whole cluster, or to all clusters in the operator-wide
    /// log.
    pub fn new(at: Timestamp, what: &str, server: Option<&str>, by: &str, details: &str) -> Self {
        let cut = |text: &str| text.chars().take(TEXT_LEN_MAX).collect::<String>();
        Self {
            at: Time(at),
            what: what.to_owned(),
            server: server.map(str::to_owned),
            pod: None,
            by: cut(by),
            details: cut(details),
        }
    }

    /// Appends `new` to `all` and drops the oldest entries beyond the limit.
    pub fn add(all: &mut Vec<Self>, new: impl IntoIterator<Item = Self>) {
        all.extend(new);
        let over = all.len().saturating_sub(ENTRIES_MAX);
        all.drain(..over);
    }
}

/// One item of a registration, such as a downtime or a tag, in a form that can be compared before and after a change.
///
/// Candidates and pools omit their expiry time. Scripts renew them constantly, and renewals should not fill the audit
/// log.
#[derive(Debug, PartialEq)]
struct Item<'a> {
    /// Audit types for adding and for removing the item.
    audit_types: (&'static str, &'static str),
    server: Option<&'a str>,
    /// Key of the item among those of the same type and server, such as a tag's name.
    name: String,
    value: String,
    /// Formatted expiry time, or empty. A change of only this field is a renewal.
    until: String,
}

impl Item<'_> {
    /// Returns the item's identity. A new item with the same identity replaces the old one.
    fn identity(&self) -> ((&str, &str), Option<&str>, &str) {
        (self.audit_types, self.server, self.name.as_str())
    }
}

fn window_items<'a>(
    audit_types: (&'static str, &'static str),
    rests: &'a [MaintenanceWindow],
) -> impl Iterator<Item = Item<'a>> {
    rests.iter().map(move |rest| Item {
        audit_types,
        server: Some(&rest.server),
        name: String::new(),
        value: format!("owner: {}, reason: {}", rest.owner, rest.reason),
        until: format!("{UNTIL}{:.0}", rest.until.0),
    })
}

fn items(registered: &MysqlRegistrationSpec) -> Vec<Item<'_>> {
    // Destructures every field, so that a new field fails to compile until its auditing is defined here.
    let MysqlRegistrationSpec { alias, downtimes, maintenance, candidates, tags, pools, changes: _ } = registered;
    let downtimes = window_items(("begin-downtime", "end-downtime"), downtimes);
    let maintenance = window_items(("begin-maintenance", "end-maintenance"), maintenance);
    let candidates = candidates.iter().map(|one| Item {
        audit_types: ("register-candidate", "register-candidate"),
        server: Some(&one.server),
        name: String::new(),
        value: format!("{:?}", one.rule),
        until: String::new(),
    });
    let tags = tags.iter().map(|tag| Item {
        audit_types: ("put-instance-tag", "delete-instance-tag"),
        server: Some(&tag.server),
        name: tag.name.clone(),
        value: if tag.value.is_empty() { String::new() } else { format!("={}", tag.value) },
        until: String::new(),
    });
    let pools = pools.iter().map(|pool| Item {
        audit_types: ("submit-pool-instances", "submit-pool-instances"),
        server: None,
        name: format!("{}=", pool.name),
        value: pool.servers.join(","),
        until: String::new(),
    });
    let alias = alias.iter().map(|alias| Item {
        audit_types: ("set-cluster-alias", "set-cluster-alias"),
        server: None,
        name: String::new(),
        value: alias.clone(),
        until: String::new(),
    });
    downtimes.chain(maintenance).chain(candidates).chain(tags).chain(pools).chain(alias).collect()
}

impl MysqlRegistrationSpec {
    /// Returns a copy of the spec with expired entries removed and `change` applied. Adds an audit entry, attributed to
    /// `by`, for each item that `change` added, modified or removed.
    ///
    /// # Errors
    /// Any error that `change` returns.
    pub fn changed(
        &self,
        now: Timestamp,
        by: &str,
        change: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<Self, String> {
        let before = self.clone().at(now);
        let mut after = before.clone();
        change(&mut after)?;
        let (old, new) = (items(&before), items(&after));
        let removed = old.iter().filter(|item| !new.iter().any(|other| other.identity() == item.identity()));
        let removed = removed.map(|item| AuditEntry::new(now, item.audit_types.1, item.server, by, &item.name));
        let added = new.iter().filter(|item| !old.contains(item));
        let added = added.map(|item| {
            let details = format!("{}{}{}", item.name, item.value, item.until);
            AuditEntry::new(now, item.audit_types.0, item.server, by, &details)
        });
        let entries: Vec<_> = removed.chain(added).collect();
        let renews = |item: &&Item<'_>| {
            let same = |other: &Item<'_>| other.identity() == item.identity() && other.value == item.value;
            !item.until.is_empty() && !old.contains(item) && old.iter().any(same)
        };
        // The prefix includes the `, until ` separator, so that the reason "disk" does not match an entry with the
        // reason "disk 2".
        let prefix = |item: &Item<'_>| format!("{}{UNTIL}", item.value);
        let renewed = new.iter().filter(renews);
        let renewed = renewed
            .map(|item| AuditEntry::new(now, item.audit_types.0, item.server, by, &prefix(item)))
            .collect::<Vec<_>>();
        // Scripts renew downtimes every few minutes. Keep only the latest entry for a renewed downtime or maintenance
        // window.
        let before = |entry: &AuditEntry| {
            let same = |new: &AuditEntry| (&new.what, &new.server, &new.by) == (&entry.what, &entry.server, &entry.by);
            renewed.iter().any(|new| same(new) && entry.details.starts_with(&new.details))
        };
        after.changes.retain(|entry| !before(entry));
        AuditEntry::add(&mut after.changes, entries);
        Ok(after)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use kube::CustomResourceExt;
    use serde_json::{Value, json};

    use super::*;
    use crate::v1alpha1::MysqlRegistration;

    const LATER: &str = "2999-01-01T00:00:00Z";

    fn now() -> Timestamp {
        "2026-01-01T00:00:00Z".parse().unwrap()
    }

    fn rest(owner: &str, until: &str) -> Value {
        json!([{ "server": "db-1:3306", "since": "2026-01-01T00:00:00Z", "until": until, "reason": "disk", "owner": owner }])
    }

    fn spec(field: &str, value: &Value) -> MysqlRegistrationSpec {
        serde_json::from_value(json!({ field: value })).unwrap()
    }

    /// Returns the audit entries that replacing `before` with `after` produces, one line each.
    fn audit_lines(before: &MysqlRegistrationSpec, after: &MysqlRegistrationSpec) -> Vec<String> {
        let replace = |all: &mut MysqlRegistrationSpec| {
            *all = after.clone();
            Ok(())
        };
        let entries = before.changed(now(), "ann", replace).unwrap().changes;
        let line = |entry: AuditEntry| format!("{} {} {}", entry.what, entry.server.unwrap_or_default(), entry.details);
        entries.into_iter().map(line).collect()
    }

    #[test]
    fn adding_or_removing_any_item_creates_an_audit_entry() {
        let (none, rested) = (MysqlRegistrationSpec::default(), "owner: ada, reason: disk, until 2999-01-01T00:00:00Z");
        let mut fields = BTreeSet::from(["changes".to_owned()]);
        for (field, value, added, removed) in [
            ("alias", json!("web"), "set-cluster-alias  web", "set-cluster-alias  "),
            (
                "downtimes",
                rest("ada", LATER),
                &*format!("begin-downtime db-1:3306 {rested}"),
                "end-downtime db-1:3306 ",
            ),
            (
                "maintenance",
                rest("ada", LATER),
                &*format!("begin-maintenance db-1:3306 {rested}"),
                "end-maintenance db-1:3306 ",
            ),
            (
                "candidates",
                json!([{ "server": "db-1:3306", "rule": "Prefer", "until": LATER }]),
                "register-candidate db-1:3306 Prefer",
                "register-candidate db-1:3306 ",
            ),
            (
                "tags",
                json!([{ "server": "db-1:3306", "name": "role", "value": "backup" }]),
                "put-instance-tag db-1:3306 role=backup",
                "delete-instance-tag db-1:3306 role",
            ),
            (
                "pools",
                json!([{ "name": "reports", "servers": ["db-1:3306", "db-2:3306"], "until": LATER }]),
                "submit-pool-instances  reports=db-1:3306,db-2:3306",
                "submit-pool-instances  reports=",
            ),
        ] {
            let spec = spec(field, &value);
            assert_eq!(
                (audit_lines(&none, &spec), audit_lines(&spec, &none)),
                (vec![added.to_owned()], vec![removed.to_owned()])
            );
            fields.insert(field.to_owned());
        }
        let crd = serde_json::to_value(MysqlRegistration::crd()).unwrap();
        let known = crd.pointer("/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties").unwrap();
        assert_eq!(known.as_object().unwrap().keys().cloned().collect::<BTreeSet<_>>(), fields);
    }

    #[test]
    fn renewals_and_expiry_do_not_grow_the_audit_log() {
        let rule =
            |until: &str| spec("candidates", &json!([{ "server": "db-1:3306", "rule": "Must", "until": until }]));
        assert_eq!(audit_lines(&rule("2998-01-01T00:00:00Z"), &rule(LATER)), Vec::<String>::new());
        let downtime = |owner: &str, until: &str| spec("downtimes", &rest(owner, until));
        let (before, longer, over) =
            (downtime("ada", "2998-01-01T00:00:00Z"), downtime("ada", LATER), downtime("ada", "2025-01-01T00:00:00Z"));
        assert_eq!(audit_lines(&before, &longer).len(), 1);
        let mut renewed = before.clone();
        for year in 2500..2520 {
            let longer = downtime("ada", &format!("{year}-01-01T00:00:00Z")).downtimes;
            let renew = |all: &mut MysqlRegistrationSpec| {
                all.downtimes.clone_from(&longer);
                Ok(())
            };
            renewed = renewed.changed(now(), "ann", renew).unwrap();
        }
        assert_eq!(
            (renewed.changes.len(), renewed.changes[0].details.ends_with("until 2519-01-01T00:00:00Z")),
            (1, true)
        );
        assert_eq!(audit_lines(&before, &downtime("bob", LATER)).len(), 1, "a new owner adds only a begin entry");
        assert_eq!(audit_lines(&over, &MysqlRegistrationSpec::default()).len(), 0, "expiry adds no entry");
    }

    #[test]
    fn renewal_keeps_the_audit_entry_of_a_reason_with_the_same_prefix() {
        let mut registered = MysqlRegistrationSpec::default();
        for (reason, until) in [("disk 2", "2500"), ("disk", "2501"), ("disk", "2502")] {
            let mut downtime = spec("downtimes", &rest("ada", &format!("{until}-01-01T00:00:00Z"))).downtimes;
            reason.clone_into(&mut downtime[0].reason);
            let register = |all: &mut MysqlRegistrationSpec| {
                all.downtimes.clone_from(&downtime);
                Ok(())
            };
            registered = registered.changed(now(), "ann", register).unwrap();
        }
        let details: Vec<_> = registered.changes.iter().map(|entry| &*entry.details).collect();
        let line = |reason: &str, year: u16| format!("owner: ada, reason: {reason}, until {year}-01-01T00:00:00Z");
        assert_eq!(details, [line("disk 2", 2500), line("disk", 2502)]);
    }

    #[test]
    fn audit_log_keeps_only_the_newest_entries() {
        let mut registered = MysqlRegistrationSpec::default();
        for number in 0..250 {
            let name = |all: &mut MysqlRegistrationSpec| {
                all.alias = Some(format!("web-{number}"));
                Ok(())
            };
            registered = registered.changed(now(), &"a".repeat(1000), name).unwrap();
        }
        let (first, last) = (&registered.changes[0], &registered.changes[ENTRIES_MAX - 1]);
        assert_eq!((registered.changes.len(), &*first.details, &*last.details), (ENTRIES_MAX, "web-150", "web-249"));
        assert_eq!(last.by.len(), TEXT_LEN_MAX);
        let refused = registered.changed(now(), "ann", |_| Err("no".to_owned()));
        assert_eq!(refused, Err("no".to_owned()));
    }
}
