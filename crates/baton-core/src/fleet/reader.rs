//! Builds an [`Inventory`] from rows, one at a time, so that no source has to hold all its rows in memory.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Inventory, Listed, Problems, ROWS_MAX, Seed,
    row::{self, COLUMNS, Entry, excerpt},
};
use crate::model::id::ServerAddr;

/// Maximum number of unknown inventory columns that the warning about ignored columns names.
const IGNORED_MAX: usize = 20;

/// The inventory has more than [`ROWS_MAX`] rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the inventory has more than the limit of {ROWS_MAX} rows; split it among several fleets")]
pub struct TooManyRows;

/// One cluster, merged from the inventory rows read so far.
#[derive(Debug)]
struct Cluster {
    name: String,
    domain: Option<String>,
    servers: BTreeMap<ServerAddr, Seed>,
}

/// An inventory that is being read. The resulting clusters do not depend on the order of the rows.
#[derive(Debug, Default)]
pub struct Reader {
    rows: usize,
    /// Clusters by the name of their `MysqlCluster` object.
    clusters: BTreeMap<String, Cluster>,
    /// For each server, the `MysqlCluster` name of the first inventory row that listed it.
    owners: BTreeMap<ServerAddr, String>,
    /// Names of the `MysqlCluster` objects with an inventory row that cannot be used.
    invalid: BTreeSet<String>,
    /// The first unknown inventory columns in alphabetical order, at most `IGNORED_MAX + 1`. The extra one shows that
    /// there are more than the warning names.
    ignored: BTreeSet<String>,
    problems: Problems,
}

impl Reader {
    /// Returns the number of rows read so far.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Adds a row of column names and values. NULL is an empty value.
    ///
    /// # Errors
    /// [`TooManyRows`].
    pub fn add(&mut self, cells: &[(String, String)]) -> Result<(), TooManyRows> {
        self.count_row()?;
        let cells: Vec<_> = cells.iter().map(|(column, value)| (row::column(column), value.as_str())).collect();
        for (column, _) in cells.iter().filter(|(column, _)| !COLUMNS.contains(&column.as_str())) {
            self.ignored.insert(excerpt(column));
            if self.ignored.len() > IGNORED_MAX + 1 {
                self.ignored.pop_last();
            }
        }
        let object = row::object(&cells);
        let added = row::parse(&cells).and_then(|entry| {
            let label = row::label(&cells);
            self.merge(entry).map_err(|why| format!("{label}: {why}"))
        });
        if let Err(why) = added {
            self.invalid.extend(object);
            self.problems.push(format!("row {} {why}", self.rows));
        }
        Ok(())
    }

    /// Counts a row that the source could not split into columns. `why` continues the sentence "row 3 ...".
    ///
    /// # Errors
    /// [`TooManyRows`].
    pub fn reject(&mut self, why: &str) -> Result<(), TooManyRows> {
        self.count_row()?;
        self.problems.push(format!("row {} {why}", self.rows));
        Ok(())
    }

    /// Returns the inventory, without the clusters that have an unusable row.
    #[must_use]
    pub fn finish(self) -> Inventory {
        let valid = self.clusters.into_iter().filter(|(object, _)| !self.invalid.contains(object));
        let listed =
            |Cluster { name, domain, servers }| Listed { name, domain, servers: servers.into_values().collect() };
        let warning = (!self.ignored.is_empty()).then(|| {
            let names: Vec<_> = self.ignored.iter().take(IGNORED_MAX).map(String::as_str).collect();
            let more = if self.ignored.len() > IGNORED_MAX { " and more" } else { "" };
            format!("ignored columns: {}{more} (Baton reads {})", names.join(", "), COLUMNS.join(", "))
        });
        Inventory {
            clusters: valid.map(|(object, cluster)| (object, listed(cluster))).collect(),
            problems: self.problems.first,
            more_problems: self.problems.more,
            warnings: warning.into_iter().collect(),
            partial: None,
        }
    }

    fn count_row(&mut self) -> Result<(), TooManyRows> {
        if self.rows == ROWS_MAX {
            return Err(TooManyRows);
        }
        self.rows += 1;
        Ok(())
    }

    fn merge(&mut self, Entry { object, name, domain, seed }: Entry) -> Result<(), String> {
        let owner = self.owners.entry(seed.addr.clone()).or_insert_with(|| object.clone());
        if *owner != object {
            self.invalid.insert(owner.clone());
            return Err(format!("{} is also listed for the cluster {owner}", seed.addr));
        }
        let new = || Cluster { name: name.clone(), domain: None, servers: BTreeMap::new() };
        let cluster = self.clusters.entry(object.clone()).or_insert_with(new);
        if cluster.name != name {
            return Err(format!("the names {} and {name} would both become the MysqlCluster {object}", cluster.name));
        }
        match (&cluster.domain, domain) {
            (Some(known), Some(other)) if canonical(known) != canonical(&other) => {
                return Err(format!("{name} has two domains, {known} and {other}"));
            }
            (Some(known), Some(other)) if *known != other => cluster.domain = Some(canonical(&other)),
            (None, domain) => cluster.domain = domain,
            (Some(_), _) => {}
        }
        let known = cluster.servers.entry(seed.addr.clone()).or_insert_with(|| seed.clone());
        merge_value("zone", &mut known.zone, seed.zone)?;
        merge_value("region", &mut known.region, seed.region)?;
        merge_value("promotion", &mut known.promotion, seed.promotion)
    }
}

/// Returns a domain in lower case and without a trailing dot.
fn canonical(domain: &str) -> String {
    domain.trim_end_matches('.').to_ascii_lowercase()
}

/// Merges one column of a server that the inventory lists twice. Two different values are an error.
fn merge_value(column: &str, known: &mut Option<String>, new: Option<String>) -> Result<(), String> {
    let Some(new) = new else { return Ok(()) };
    let known = known.get_or_insert_with(|| new.clone());
    if *known == new {
        return Ok(());
    }
    Err(format!("the server is listed twice, with {column} \"{}\" and \"{}\"", excerpt(known), excerpt(&new)))
}
