//! Filters on what a server receives, applies and writes to its binary log.
//!
//! A filtered server records the GTID of a transaction without its rows, so GTID sets do not show what it lacks.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};

/// One filter option of MySQL or MariaDB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FilterKind {
    /// `replicate-do-db`.
    DoDb,
    /// `replicate-ignore-db`.
    IgnoreDb,
    /// `replicate-do-table`.
    DoTable,
    /// `replicate-ignore-table`.
    IgnoreTable,
    /// `replicate-wild-do-table`.
    WildDoTable,
    /// `replicate-wild-ignore-table`.
    WildIgnoreTable,
    /// `replicate-rewrite-db`.
    RewriteDb,
    /// `IGNORE_SERVER_IDS` of a channel.
    IgnoreServerIds,
    /// `DO_DOMAIN_IDS` of a MariaDB channel.
    DoDomainIds,
    /// `IGNORE_DOMAIN_IDS` of a MariaDB channel.
    IgnoreDomainIds,
    /// MariaDB's `replicate-events-marked-for-skip`, unless it is `REPLICATE`.
    MarkedForSkip,
    /// `binlog-do-db`.
    BinlogDoDb,
    /// `binlog-ignore-db`.
    BinlogIgnoreDb,
}

impl FilterKind {
    /// The filters that `CHANGE REPLICATION FILTER` sets.
    pub const REPLICATE: [Self; 7] = [
        Self::DoDb,
        Self::IgnoreDb,
        Self::DoTable,
        Self::IgnoreTable,
        Self::WildDoTable,
        Self::WildIgnoreTable,
        Self::RewriteDb,
    ];

    /// Returns the filter's name as a status column or system variable. The server may use another letter case.
    pub fn name(self) -> &'static str {
        match self {
            Self::DoDb => "replicate_do_db",
            Self::IgnoreDb => "replicate_ignore_db",
            Self::DoTable => "replicate_do_table",
            Self::IgnoreTable => "replicate_ignore_table",
            Self::WildDoTable => "replicate_wild_do_table",
            Self::WildIgnoreTable => "replicate_wild_ignore_table",
            Self::RewriteDb => "replicate_rewrite_db",
            Self::IgnoreServerIds => "replicate_ignore_server_ids",
            Self::DoDomainIds => "replicate_do_domain_ids",
            Self::IgnoreDomainIds => "replicate_ignore_domain_ids",
            Self::MarkedForSkip => "replicate_events_marked_for_skip",
            Self::BinlogDoDb => "binlog_do_db",
            Self::BinlogIgnoreDb => "binlog_ignore_db",
        }
    }

    /// Whether the filter lists what is dropped, so that a shorter list drops less.
    fn lists_dropped(self) -> bool {
        use FilterKind::{BinlogIgnoreDb, IgnoreDb, IgnoreDomainIds, IgnoreServerIds, IgnoreTable, WildIgnoreTable};
        matches!(self, IgnoreDb | IgnoreTable | WildIgnoreTable | IgnoreServerIds | IgnoreDomainIds | BinlogIgnoreDb)
    }

    /// The source's binary log filter that drops the same transactions before they reach a replica.
    fn on_source(self) -> Option<Self> {
        match self {
            Self::DoDb => Some(Self::BinlogDoDb),
            Self::IgnoreDb => Some(Self::BinlogIgnoreDb),
            _ => None,
        }
    }
}

/// The replication and binary log filters that are set, each with its rules.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Filters(BTreeMap<FilterKind, BTreeSet<String>>);

impl Filters {
    /// Adds the rules of a comma-separated list as the server prints it. An empty list adds nothing.
    pub fn add(&mut self, kind: FilterKind, list: &str) {
        // Rewrite rules are pairs, "(from,to),(from,to)", and their order matters.
        let rules = list.split(|c| c == ',' && kind != FilterKind::RewriteDb);
        for rule in rules.map(str::trim).filter(|rule| !rule.is_empty()) {
            self.0.entry(kind).or_default().insert(rule.to_owned());
        }
    }

    /// Whether no filter is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The rules of one filter.
    pub fn rules(&self, kind: FilterKind) -> impl Iterator<Item = &str> {
        self.0.get(&kind).into_iter().flatten().map(String::as_str)
    }

    /// The filters whose kind satisfies `keep`.
    pub fn only(&self, keep: impl Fn(FilterKind) -> bool) -> Self {
        Self(self.0.iter().filter(|(kind, _)| keep(**kind)).map(|(kind, rules)| (*kind, rules.clone())).collect())
    }

    /// These filters, and those of `other` for the kinds that are not set here.
    pub fn or(&self, other: &Self) -> Self {
        Self(other.0.clone().into_iter().chain(self.0.clone()).collect())
    }

    /// Returns those of these filters that may drop something that the `accepted` filters let through.
    pub fn beyond(&self, accepted: &Self) -> Self {
        let covered = |kind: FilterKind| {
            let rules = self.0.get(&kind);
            let mut theirs = [Some(kind), kind.on_source()].into_iter().flatten().filter_map(|it| accepted.0.get(&it));
            theirs.any(|theirs| rules.is_some_and(|own| own == theirs || kind.lists_dropped() && own.is_subset(theirs)))
        };
        self.only(|kind| !covered(kind))
    }
}

impl fmt::Display for Filters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let one = |kind: &FilterKind| format!("{}={}", kind.name(), self.rules(*kind).collect::<Vec<_>>().join(","));
        f.write_str(&self.0.keys().map(one).collect::<Vec<_>>().join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::{FilterKind::*, *};

    fn filters(kind: FilterKind, list: &str) -> Filters {
        let mut filters = Filters::default();
        filters.add(kind, list);
        filters
    }

    #[test]
    fn a_filter_is_covered_only_if_it_drops_nothing_more() {
        let cases = [
            ((WildIgnoreTable, "a.%, b.%"), (WildIgnoreTable, "b.%,a.%"), true),
            ((IgnoreDb, "a"), (IgnoreDb, "a,b"), true),
            ((IgnoreDb, "a,b"), (IgnoreDb, "a"), false),
            ((DoDb, "a"), (DoDb, "a,b"), false),
            ((DoDb, "a"), (BinlogDoDb, "a"), true),
            ((BinlogDoDb, "a"), (DoDb, "a"), false),
            ((RewriteDb, "(a,b)"), (RewriteDb, "(b,a)"), false),
            ((DoDb, ""), (IgnoreDb, "a"), true),
        ];
        for (own, accepted, covered) in cases {
            let beyond = filters(own.0, own.1).beyond(&filters(accepted.0, accepted.1));
            assert_eq!(beyond.is_empty(), covered, "{own:?} against {accepted:?}");
        }
    }
}
