//! Parses one row of an inventory.

use std::net::Ipv6Addr;

use super::Seed;
use crate::model::{
    id::{ServerAddr, is_cluster_name, is_domain},
    query::{parse_rule, trim},
};

/// The inventory columns that Baton reads.
pub const COLUMNS: [&str; 7] = ["name", "host", "port", "domain", "zone", "region", "promotion"];
/// Maximum length of the name of a `MysqlCluster` object.
const OBJECT_LEN_MAX: usize = 52;
/// Maximum length of a zone or region name, as in `MysqlCluster`.
const PLACE_LEN_MAX: usize = 128;
/// Longest value of any column that Baton reads, in bytes.
const VALUE_LEN_MAX: usize = 1024;
/// Maximum number of characters of a value or column name that a message quotes.
const EXCERPT_LEN_MAX: usize = 64;
/// Maximum number of columns that the message about a missing column lists.
const FOUND_MAX: usize = 20;
/// MySQL port for an inventory row that has none.
const PORT: u16 = 3306;

/// The normalized column names of a row, with their values.
pub(super) type Cells<'a> = [(String, &'a str)];

/// One valid inventory row, parsed.
pub(super) struct Entry {
    /// Name of the cluster's `MysqlCluster` object.
    pub(super) object: String,
    pub(super) name: String,
    pub(super) domain: Option<String>,
    pub(super) seed: Seed,
}

/// Trims an inventory column name and converts it to lower case.
pub fn column(name: &str) -> String {
    trim(name).to_ascii_lowercase()
}

/// Returns the start of a text for a message, with control characters escaped.
pub(super) fn excerpt(text: &str) -> String {
    let mut start: String = text.chars().take(EXCERPT_LEN_MAX).flat_map(char::escape_debug).collect();
    if text.chars().nth(EXCERPT_LEN_MAX).is_some() {
        start.push_str("...");
    }
    start
}

/// Returns the non-empty values of a column. A join can return a column more than once.
fn values<'a>(cells: &'a Cells<'a>, column: &'a str) -> impl Iterator<Item = &'a str> {
    let named = cells.iter().filter(move |(name, _)| name == column);
    named.map(|(_, value)| trim(value)).filter(|value| !value.is_empty())
}

/// Returns the name and host of an inventory row in parentheses, to identify the row in an error message.
pub(super) fn label(cells: &Cells<'_>) -> String {
    let [name, host] = ["name", "host"].map(|column| excerpt(values(cells, column).next().unwrap_or("?")));
    format!("({name} {host})")
}

/// Returns the name of the `MysqlCluster` that a row is about, even if the rest of the row is unusable.
pub(super) fn object(cells: &Cells<'_>) -> Option<String> {
    object_name(values(cells, "name").next()?)
}

/// Parses a row. The error continues the sentence "row 3 ...".
pub(super) fn parse(cells: &Cells<'_>) -> Result<Entry, String> {
    if let Some(missing) = ["name", "host"].into_iter().find(|column| cells.iter().all(|(name, _)| name != column)) {
        let found: Vec<_> = cells.iter().take(FOUND_MAX).map(|(name, _)| excerpt(name)).collect();
        let found = if found.is_empty() { "none".to_owned() } else { found.join(", ") };
        return Err(format!("has no column \"{missing}\" (found: {found})"));
    }
    entry(cells).map_err(|why| format!("{}: {why}", label(cells)))
}

fn entry(cells: &Cells<'_>) -> Result<Entry, String> {
    let invalid = |column: &str, text: &str, wanted: &str| format!("{column} \"{}\" is not {wanted}", excerpt(text));
    let name = value(cells, "name")?.ok_or("the name is empty")?;
    let object = object_name(name).ok_or_else(|| {
        invalid("name", name, &format!("a cluster name: at most {OBJECT_LEN_MAX} letters, digits, '.', '_' and '-'"))
    })?;
    let addr = address(value(cells, "host")?.ok_or("the host is empty")?, value(cells, "port")?)?;
    let domain = value(cells, "domain")?;
    if let Some(domain) = domain.filter(|domain| !is_domain(domain)) {
        return Err(invalid("domain", domain, "a DNS name"));
    }
    let rule = |text: &str| {
        let rule = parse_rule(text).map(|rule| format!("{rule:?}"));
        rule.ok_or_else(|| invalid("promotion", text, "one of Must, Prefer, Neutral, PreferNot and MustNot"))
    };
    let promotion = value(cells, "promotion")?.map(rule).transpose()?;
    let seed = Seed { addr, zone: place(cells, "zone")?, region: place(cells, "region")?, promotion };
    Ok(Entry { object, name: name.to_owned(), domain: domain.map(str::to_owned), seed })
}

pub(super) fn value<'a>(cells: &'a Cells<'a>, column: &'a str) -> Result<Option<&'a str>, String> {
    let mut all = values(cells, column);
    let Some(first) = all.next() else { return Ok(None) };
    if first.len() > VALUE_LEN_MAX {
        return Err(format!("{column} is longer than the limit of {VALUE_LEN_MAX} bytes"));
    }
    match all.find(|other| *other != first) {
        Some(other) => {
            Err(format!("two columns are named {column}: \"{}\" and \"{}\"", excerpt(first), excerpt(other)))
        }
        None => Ok(Some(first)),
    }
}

fn place(cells: &Cells<'_>, column: &str) -> Result<Option<String>, String> {
    let text = value(cells, column)?;
    if text.is_some_and(|text| text.chars().count() > PLACE_LEN_MAX) {
        return Err(format!("{column} is longer than the limit of {PLACE_LEN_MAX} characters"));
    }
    Ok(text.map(str::to_owned))
}

/// Combines a host, which may end in `:port`, with the port column.
fn address(host: &str, port: Option<&str>) -> Result<ServerAddr, String> {
    let bare_ipv6 = host.ends_with(']') || host.parse::<Ipv6Addr>().is_ok();
    let split = host.rsplit_once(':').filter(|(name, _)| !bare_ipv6 && (name.ends_with(']') || !name.contains(':')));
    let (host, suffix) = split.map_or((host, None), |(name, port)| (trim(name), Some(trim(port))));
    let number = |text: &str| {
        // Spreadsheets export whole numbers as 3307.0.
        let parsed = text.strip_suffix(".0").unwrap_or(text).parse::<u16>();
        parsed.map_err(|_| format!("port \"{}\" is not a number from 1 to 65535", excerpt(text)))
    };
    let port = match (suffix.map(number).transpose()?, port.map(number).transpose()?) {
        (Some(one), Some(other)) if one != other => {
            return Err(format!("the host has port {one}, but the port column has {other}"));
        }
        (suffix, port) => suffix.or(port).unwrap_or(PORT),
    };
    ServerAddr::new(host, port).map_err(|error| error.to_string())
}

/// Returns the name of a cluster's `MysqlCluster` object: in lower case, with a dash for each character that Kubernetes
/// does not allow.
pub fn object_name(name: &str) -> Option<String> {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    (is_cluster_name(name) && name.len() <= OBJECT_LEN_MAX).then(|| name.chars().map(plain).collect())
}
