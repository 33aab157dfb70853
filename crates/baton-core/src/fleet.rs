//! Clusters as an inventory lists them, and what is to become of those that it does not list any more.
//!
//! Nothing is removed for an inventory that is empty, has mistakes, or lacks many clusters at once: such a one is more
//! often broken than right.

mod reader;
mod row;

use std::collections::{BTreeMap, BTreeSet};

pub use self::{
    reader::{Reader, TooManyRows},
    row::{COLUMNS, column},
};
use super::{id::ServerAddr, time::Mono};

/// One line of an inventory, one server of a cluster: values by the name of their column.
pub type Row = BTreeMap<String, String>;

/// Most lines that are read.
pub const ROWS_MAX: usize = 10_000;
/// Most problems that are kept; the rest are counted.
pub const PROBLEMS_MAX: usize = 20;

/// One server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seed {
    /// Where it is.
    pub addr: ServerAddr,
    /// Its zone.
    pub zone: Option<String>,
    /// Its region.
    pub region: Option<String>,
    /// Its promotion rule, as in `servers[].promotion`.
    pub promotion: Option<String>,
}

/// One cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its name in the inventory.
    pub name: String,
    /// Its domain.
    pub domain: Option<String>,
    /// Its servers, as far as they are listed.
    pub servers: Vec<Seed>,
}

/// What an inventory says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Clusters by the name of their object.
    pub clusters: BTreeMap<String, Listed>,
    /// The first rows that cannot be used, each with the reason.
    pub problems: Vec<String>,
    /// Number of problems beyond the first [`PROBLEMS_MAX`].
    pub more_problems: usize,
    /// Parts of the input that were ignored or guessed, such as unknown columns.
    pub warnings: Vec<String>,
    /// The reason why rows are missing, if the source has more than it returned.
    pub partial: Option<String>,
}

impl Inventory {
    /// Reads rows in any order. A cluster with a row that cannot be used is not in `clusters`, and has a problem.
    #[must_use]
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
    #[must_use]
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
    #[must_use]
    pub fn count(&self) -> usize {
        self.first.len() + self.more
    }

    /// Returns at most [`PROBLEMS_MAX`] lines. If there are more problems, the last line counts them.
    #[must_use]
    pub fn into_lines(mut self) -> Vec<String> {
        if let Some(last) = self.first.last_mut().filter(|_| self.more > 0) {
            *last = format!("and {} more problems", self.more + 1);
        }
        self.first
    }
}

/// When objects are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Prune {
    /// So long after their cluster vanished from the inventory, in milliseconds; `None`: never.
    pub after_ms: Option<u64>,
    /// Those of clusters that are not well are kept.
    pub keep_when_down: bool,
    /// None while more than this part of all has vanished, in percent.
    pub max_share: u32,
}

/// What is to become of the objects whose clusters are not listed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Farewell {
    /// Since when each has been missing without a break.
    pub missing: BTreeMap<String, Mono>,
    /// They are to be removed.
    pub remove: BTreeSet<String>,
    /// Why none is removed though some are missing. Their time begins anew after that.
    pub held: Option<String>,
}

/// What is to become of objects. `present`: those of the fleet by name, with whether their cluster is well. `missing`: as it
/// was the last time. `mistakes`: how much is not as the inventory says.
#[must_use]
pub fn farewell(
    inventory: &Inventory,
    present: &BTreeMap<String, bool>,
    missing: &BTreeMap<String, Mono>,
    mistakes: usize,
    prune: &Prune,
    now: Mono,
) -> Farewell {
    let gone: BTreeMap<_, _> = present.iter().filter(|(name, _)| !inventory.clusters.contains_key(*name)).collect();
    if gone.is_empty() {
        return Farewell::default();
    }
    let held = held(inventory, gone.len(), present.len(), mistakes, prune);
    if held.is_some() {
        return Farewell { held, ..Farewell::default() };
    }
    let mut farewell = Farewell::default();
    for (name, ready) in gone {
        let since = missing.get(name).copied().unwrap_or(now);
        let due = prune.after_ms.is_some_and(|after_ms| missing.contains_key(name) && now.since_ms(since) >= after_ms);
        if due && (*ready || !prune.keep_when_down) {
            farewell.remove.insert(name.clone());
        }
        farewell.missing.insert(name.clone(), since);
    }
    farewell
}

fn held(inventory: &Inventory, gone: usize, all: usize, mistakes: usize, prune: &Prune) -> Option<String> {
    let share = usize::try_from(prune.max_share).unwrap_or(usize::MAX);
    match () {
        () if prune.after_ms.is_none() => None,
        () if inventory.clusters.is_empty() => Some("the inventory lists no cluster: none is removed".to_owned()),
        () if mistakes > 0 || inventory.partial.is_some() => {
            Some(format!("{gone} are not listed, but something else is wrong: none is removed"))
        }
        () if gone.saturating_mul(100) > all.saturating_mul(share) => {
            Some(format!("{gone} of {all} are not listed, more than prune.maxShare ({share} %): none is removed"))
        }
        () => None,
    }
}

#[cfg(test)]
mod tests;
