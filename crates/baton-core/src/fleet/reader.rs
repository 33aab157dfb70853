//! Builds an [`Inventory`] from rows, one at a time, so that no source has to hold all its rows in memory.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Inventory, Listed, Problems, ROWS_MAX, Seed,
    row::{self, COLUMNS, Cells, Entry, excerpt},
};
use crate::{
    failover::hook::variables::variable_name,
    model::{id::ServerAddr, query::trim},
};

/// The column for `servers[].replicationAddress`.
const REPLICATION_ADDRESS: &str = "replication_address";
/// Maximum number of unknown inventory columns that the warning about ignored columns names.
const IGNORED_MAX: usize = 20;
/// Length of the longest value that can turn Baton off, in bytes.
const SWITCH_LEN_MAX: usize = "DetectOnly".len();

/// The inventory has more than [`ROWS_MAX`] rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the inventory has more than the limit of {ROWS_MAX} rows; split it among several fleets")]
pub struct TooManyRows;

/// One cluster, merged from the inventory rows read so far.
#[derive(Debug, Default)]
struct Cluster {
    name: String,
    /// The domains as written, by their canonical form.
    domains: BTreeMap<String, String>,
    servers: BTreeMap<ServerAddr, Seed>,
    variables: BTreeMap<String, String>,
    replication_addresses: BTreeMap<ServerAddr, String>,
}

impl Cluster {
    fn finish(self) -> Listed {
        let Self { name, domains, servers, variables, replication_addresses } = self;
        let mut domains = domains.into_values();
        let (domain, other_domains) = (domains.next(), domains.collect());
        let servers = servers.into_values().collect();
        Listed { name, domain, other_domains, servers, variables, replication_addresses }
    }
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
    /// The variables that the template uses. Other columns may hold secrets or change all the time, and are not kept.
    variables: BTreeSet<String>,
    switches: BTreeMap<String, BTreeSet<(String, String)>>,
}

impl Reader {
    /// Creates a reader that also keeps the columns of these hook variables.
    pub fn keeping(variables: BTreeSet<String>) -> Self {
        Self { variables, ..Self::default() }
    }

    /// Checks whether the value of a column is used.
    pub fn reads(&self, column: &str) -> bool {
        COLUMNS.contains(&column) || column == REPLICATION_ADDRESS || self.is_variable(column)
    }

    fn is_variable(&self, column: &str) -> bool {
        !self.variables.is_empty() && self.variables.contains(&variable_name(column))
    }

    /// Returns the number of rows read so far.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Adds a row of column names and values. NULL is an empty value.
    pub fn add(&mut self, cells: &[(String, String)]) -> Result<(), TooManyRows> {
        self.count_row()?;
        let cells: Vec<_> = cells.iter().map(|(column, value)| (row::column(column), value.as_str())).collect();
        for (column, _) in &cells {
            self.ignored.extend((!self.reads(column)).then(|| excerpt(column)));
            if self.ignored.len() > IGNORED_MAX + 1 {
                self.ignored.pop_last();
            }
        }
        let object = row::object(&cells);
        for (column, value) in cells.iter().map(|(column, value)| (column, trim(value))) {
            if let Some(object) = object.as_ref().filter(|_| self.is_variable(column) && value.len() <= SWITCH_LEN_MAX)
            {
                self.switches.entry(object.clone()).or_default().insert((column.clone(), value.to_owned()));
            }
        }
        let added = row::parse(&cells).and_then(|entry| {
            let label = row::label(&cells);
            self.merge(entry, &cells).map_err(|why| format!("{label}: {why}"))
        });
        if let Err(why) = added {
            self.invalid.extend(object);
            self.problems.push(format!("row {} {why}", self.rows));
        }
        Ok(())
    }

    /// Counts a row that the source could not split into columns. `why` continues the sentence "row 3 ...".
    pub fn reject(&mut self, why: &str) -> Result<(), TooManyRows> {
        self.count_row()?;
        self.problems.push(format!("row {} {why}", self.rows));
        Ok(())
    }

    /// Returns the inventory, without the clusters that have an unusable row.
    pub fn finish(self) -> Inventory {
        let valid = self.clusters.into_iter().filter(|(object, _)| !self.invalid.contains(object));
        let clusters = valid.map(|(object, cluster)| (object, cluster.finish())).collect();
        let warning = (!self.ignored.is_empty()).then(|| {
            let names: Vec<_> = self.ignored.iter().take(IGNORED_MAX).map(String::as_str).collect();
            let more = if self.ignored.len() > IGNORED_MAX { " and more" } else { "" };
            format!("ignored columns: {}{more} (Baton reads {})", names.join(", "), COLUMNS.join(", "))
        });
        Inventory {
            clusters,
            switches: self.switches,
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

    fn merge(&mut self, Entry { object, name, domain, seed }: Entry, cells: &Cells<'_>) -> Result<(), String> {
        let variables: Vec<_> = cells.iter().map(|(column, _)| column).filter(|it| self.is_variable(it)).collect();
        let owner = self.owners.entry(seed.addr.clone()).or_insert_with(|| object.clone());
        if *owner != object {
            self.invalid.insert(owner.clone());
            return Err(format!("{} is also listed for the cluster {owner}", seed.addr));
        }
        let new = || Cluster { name: name.clone(), ..Cluster::default() };
        let cluster = self.clusters.entry(object.clone()).or_insert_with(new);
        if cluster.name != name {
            return Err(format!("the names {} and {name} would both become the MysqlCluster {object}", cluster.name));
        }
        if let Some(domain) = domain {
            let known = cluster.domains.entry(canonical(&domain)).or_insert_with(|| domain.clone());
            if *known != domain {
                *known = canonical(&domain);
            }
        }
        for column in variables {
            agree(column, cluster.variables.entry(column.clone()).or_default(), row::value(cells, column)?)?;
        }
        if let address @ Some(_) = row::value(cells, REPLICATION_ADDRESS)? {
            agree(REPLICATION_ADDRESS, cluster.replication_addresses.entry(seed.addr.clone()).or_default(), address)?;
        }
        let known = cluster.servers.entry(seed.addr.clone()).or_insert_with(|| seed.clone());
        merge_value("zone", &mut known.zone, seed.zone)?;
        merge_value("region", &mut known.region, seed.region)?;
        merge_value("promotion", &mut known.promotion, seed.promotion)
    }
}

/// Merges a value that all rows of a cluster or of a server must agree on. An empty one agrees with any.
fn agree(column: &str, known: &mut String, new: Option<&str>) -> Result<(), String> {
    match new {
        Some(new) if known.is_empty() => new.clone_into(known),
        Some(new) if new != known => {
            return Err(format!(
                "{} is \"{}\", but \"{}\" in another row",
                excerpt(column),
                excerpt(new),
                excerpt(known)
            ));
        }
        _ => {}
    }
    Ok(())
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
