//! Evaluation of the filters that select the clusters for which orchestrator recovers automatically.
//!
//! orchestrator matches a filter against a cluster's alias or its name, which is the primary's address. The file does
//! not say which server is the primary, so a cluster counts as selected only if it would be selected with any of its
//! servers as the primary.

use std::collections::BTreeSet;

use baton_core::fleet::Listed;
use regex::bytes::RegexSet;

use crate::pattern::compile_all;

/// Whether a filter selects a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Selected {
    /// The cluster is selected regardless of which server is the primary.
    Yes,
    /// The cluster is not selected.
    No,
    /// The result depends on which server is the primary.
    Perhaps,
}

/// A list of filters, compiled once for all clusters.
#[derive(Debug)]
pub(super) struct Filters {
    /// The filters as written. A filter that equals an alias or an address selects that cluster.
    literal: BTreeSet<String>,
    aliases: RegexSet,
    addresses: RegexSet,
    /// Whether a filter refers to aliases.
    pub(super) by_alias: bool,
}

impl Filters {
    pub(super) fn new(filters: &[String]) -> Result<Self, String> {
        let (by_alias, others): (Vec<_>, Vec<_>) = filters
            .iter()
            .map(String::as_str)
            .partition(|filter| filter.starts_with("alias=") || filter.starts_with("alias~="));
        let aliases: Vec<_> = by_alias.iter().filter_map(|filter| filter.strip_prefix("alias~=")).collect();
        let addresses: Vec<_> = others.into_iter().filter(|filter| !matches!(*filter, "" | "*")).collect();
        Ok(Self {
            literal: filters.iter().cloned().collect(),
            aliases: compile_all(&aliases, false)?,
            addresses: compile_all(&addresses, true)?,
            by_alias: !by_alias.is_empty(),
        })
    }

    pub(super) fn select(&self, cluster: &Listed) -> Selected {
        let alias = cluster.name.as_str();
        let named = ["*", alias, &format!("alias={alias}")].iter().any(|filter| self.literal.contains(*filter));
        if named || self.aliases.is_match(alias.as_bytes()) {
            return Selected::Yes;
        }
        let matches = |address: &String| self.literal.contains(address) || self.addresses.is_match(address.as_bytes());
        match cluster.servers.iter().map(|server| server.addr.to_string()).filter(matches).count() {
            0 => Selected::No,
            count if count == cluster.servers.len() => Selected::Yes,
            _ => Selected::Perhaps,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clusters::listed;

    fn by(filter: &str) -> Selected {
        let clusters = listed(&["Shop=db-1,db-2:3307".parse().unwrap()], 3306).unwrap();
        Filters::new(&[filter.to_owned()]).unwrap().select(&clusters["shop"])
    }

    #[test]
    fn clusters_are_selected_as_orchestrator_does() {
        for filter in ["*", ".*", "Shop", "alias=Shop", "alias~=^Sh", "^db-", "^DB-", "db-[12]"] {
            assert_eq!(by(filter), Selected::Yes, "{filter}");
        }
        for filter in ["", "shop", "alias=Sho", "alias~=^ho", "^Shop$", "db-3"] {
            assert_eq!(by(filter), Selected::No, "{filter}");
        }
        for filter in ["db-1:3306", ":3307$"] {
            assert_eq!(by(filter), Selected::Perhaps, "{filter}");
        }
    }
}
