//! Fleet inventories: the clusters that an inventory lists, and the pruning of clusters that it no longer lists.
//!
//! Nothing is pruned if the inventory is empty, has errors, or omits many clusters at once. Such an inventory is more
//! likely broken than correct.

mod reader;
mod row;

use std::collections::{BTreeMap, BTreeSet};

pub use self::{
    reader::{Reader, TooManyRows},
    row::{COLUMNS, column, object_name},
};
use super::{
    model::{id::ServerAddr, time::Mono},
    wording::counted,
};

/// One inventory row, which describes one server of a cluster. Maps column names to values.
pub type Row = BTreeMap<String, String>;

/// Maximum number of inventory rows that are read.
pub const ROWS_MAX: usize = 10_000;
/// Maximum number of messages about inventory problems that are kept. Further problems are only counted.
pub const PROBLEMS_MAX: usize = 20;

/// One server listed in an inventory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seed {
    /// Server address.
    pub addr: ServerAddr,
    /// Zone of the server.
    pub zone: Option<String>,
    /// Region of the server.
    pub region: Option<String>,
    /// Promotion rule, as in `servers[].promotion`.
    pub promotion: Option<String>,
}

/// One cluster listed in an inventory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Cluster name as written in the inventory.
    pub name: String,
    /// DNS domain of the cluster.
    pub domain: Option<String>,
    /// The domains after the first in alphabetical order.
    pub other_domains: Vec<String>,
    /// The cluster's servers in the inventory. Discovery may find more.
    pub servers: Vec<Seed>,
    /// The values of the columns that the template uses, by column.
    pub variables: BTreeMap<String, String>,
    /// The column `replication_address`, by server.
    pub replication_addresses: BTreeMap<ServerAddr, String>,
}

/// The parsed content of an inventory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Clusters by the name of their `MysqlCluster` object.
    pub clusters: BTreeMap<String, Listed>,
    /// Messages about the first inventory rows that cannot be used, each with the reason.
    pub problems: Vec<String>,
    /// Number of problems beyond the first [`PROBLEMS_MAX`].
    pub more_problems: usize,
    /// Parts of the input that were ignored or guessed, such as unknown columns.
    pub warnings: Vec<String>,
    /// The reason why the inventory is incomplete, if its source has more rows than it returned.
    pub partial: Option<String>,
    /// The short values of the columns that the template uses, as column and value, by the name of the `MysqlCluster`
    /// object. Includes unusable rows, because a value that turns Baton off applies whatever the rest of the rows is.
    pub switches: BTreeMap<String, BTreeSet<(String, String)>>,
}

impl Inventory {
    /// Parses rows in any order. A cluster with an invalid row is left out of `clusters` and reported in `problems`.
    pub fn read(rows: Vec<Row>) -> Self {
        let mut reader = Reader::default();
        match rows.into_iter().try_for_each(|row| reader.add(&row.into_iter().collect::<Vec<_>>())) {
            Ok(()) => reader.finish(),
            Err(error) => Self { problems: vec![error.to_string()], ..Self::default() },
        }
    }
}

/// A list of problems that keeps the first [`PROBLEMS_MAX`] and counts the rest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Problems {
    first: Vec<String>,
    more: usize,
}

impl Problems {
    /// Returns the problems of an inventory, the most important first.
    pub fn of(inventory: &Inventory) -> Self {
        let partial = inventory
            .partial
            .iter()
            .map(|why| format!("the inventory is incomplete, so no existing cluster is changed or removed: {why}"));
        let mut problems = Self { first: Vec::new(), more: inventory.more_problems };
        partial.chain(inventory.problems.iter().cloned()).for_each(|problem| problems.push(problem));
        problems
    }

    /// Adds a problem.
    pub fn push(&mut self, problem: String) {
        if self.first.len() < PROBLEMS_MAX {
            self.first.push(problem);
        } else {
            self.more += 1;
        }
    }

    /// Returns the number of all problems.
    pub fn count(&self) -> usize {
        self.first.len() + self.more
    }

    /// Returns at most [`PROBLEMS_MAX`] lines. If there are more problems, the last line counts them.
    pub fn into_lines(mut self) -> Vec<String> {
        if let Some(last) = self.first.last_mut().filter(|_| self.more > 0) {
            *last = format!("and {} more problems", self.more + 1);
        }
        self.first
    }
}

/// Settings for pruning the `MysqlCluster` objects that an inventory no longer lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Prune {
    /// Delay between a cluster's disappearance from the inventory and its removal, in milliseconds. `None` disables
    /// pruning.
    pub after_ms: Option<u64>,
    /// Whether to keep the `MysqlCluster` of an unlisted cluster while that cluster is not ready.
    pub keep_when_down: bool,
    /// Maximum share of the fleet's clusters that may be missing from the inventory, in percent. Nothing is pruned
    /// while more are missing.
    pub max_share: u32,
}

/// The pruning decision for the `MysqlCluster` objects that the inventory no longer lists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PruneDecision {
    /// For each cluster that the inventory no longer lists, the time since which it has been continuously missing.
    pub missing: BTreeMap<String, Mono>,
    /// Names of the `MysqlCluster` objects to delete.
    pub remove: BTreeSet<String>,
    /// The reason why pruning is suspended although clusters are missing. A suspension restarts the pruning delay.
    pub held: Option<String>,
}

/// Decides which of a fleet's `MysqlCluster` objects to delete because the inventory no longer lists them.
///
/// `present` maps the name of each object to whether its cluster is ready. `missing` is the field of that name from the
/// previous decision. `problem_count` is the number of problems found while reading and applying the inventory.
pub fn decide_pruning(
    inventory: &Inventory,
    present: &BTreeMap<String, bool>,
    missing: &BTreeMap<String, Mono>,
    problem_count: usize,
    prune: &Prune,
    now: Mono,
) -> PruneDecision {
    let gone: BTreeMap<_, _> = present.iter().filter(|(name, _)| !inventory.clusters.contains_key(*name)).collect();
    if gone.is_empty() {
        return PruneDecision::default();
    }
    let held = held(inventory, gone.len(), present.len(), problem_count, prune);
    if held.is_some() {
        return PruneDecision { held, ..PruneDecision::default() };
    }
    let mut decision = PruneDecision::default();
    for (name, ready) in gone {
        let since = missing.get(name).copied().unwrap_or(now);
        let due = prune.after_ms.is_some_and(|after_ms| missing.contains_key(name) && now.since_ms(since) >= after_ms);
        if due && (*ready || !prune.keep_when_down) {
            decision.remove.insert(name.clone());
        }
        decision.missing.insert(name.clone(), since);
    }
    decision
}

fn held(inventory: &Inventory, gone: usize, all: usize, problem_count: usize, prune: &Prune) -> Option<String> {
    let share = usize::try_from(prune.max_share).unwrap_or(usize::MAX);
    match () {
        () if prune.after_ms.is_none() => None,
        () if inventory.clusters.is_empty() => {
            Some("the inventory lists no cluster, so no MysqlCluster is pruned".to_owned())
        }
        () if problem_count > 0 || inventory.partial.is_some() => Some(format!(
            "the inventory omits {}, but pruning is suspended until the fleet's other problems are fixed",
            counted(gone, "cluster")
        )),
        // A small fleet could otherwise never retire a cluster.
        () if gone == 1 && share > 0 => None,
        () if gone.saturating_mul(100) > all.saturating_mul(share) => Some(format!(
            "the inventory omits {gone} of {all} clusters, more than prune.maxShare ({share}%), so no MysqlCluster is \
             pruned"
        )),
        () => None,
    }
}

#[cfg(test)]
mod tests;
