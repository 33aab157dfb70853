//! The installation's list of the proxies, DNS servers and key stores that each namespace may use in `spec.routing`.
//!
//! Addresses are compared as text, without name resolution, so another spelling of a listed address is refused.

use std::str::FromStr;

use crate::{controllers::shared::route_claims::Slot, core::model::id::ServerAddr};

/// The value of `--allowed-routes`. With a list, a route must match an entry. Without one, the operator serves every stored
/// route, and the chart's admission policy refuses new ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AllowedRoutes(Option<Vec<Entry>>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    /// A pattern for the namespace.
    namespace: String,
    /// `None` stands for any address.
    address: Option<ServerAddr>,
    /// A pattern for the HAProxy server, ProxySQL hostgroup, DNS name or Consul key.
    target: String,
}

impl AllowedRoutes {
    /// Checks whether the clusters of `namespace` may change the DNS name, proxy entry or Consul key `slot`.
    pub(crate) fn allows(&self, namespace: &str, slot: &Slot) -> bool {
        let address = slot.address.parse::<ServerAddr>().ok();
        let Some(entries) = &self.0 else { return true };
        entries.iter().any(|entry| {
            matches(&entry.namespace, namespace)
                && (entry.address.is_none() || address == entry.address)
                && matches(&entry.target, &slot.target)
        })
    }
}

/// Matches a pattern in which one `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        Some((prefix, suffix)) => text.strip_prefix(prefix).is_some_and(|rest| rest.ends_with(suffix)),
        None => pattern == text,
    }
}

impl FromStr for AllowedRoutes {
    type Err = String;

    /// Parses `NAMESPACE=HOST:PORT[/TARGET]` entries, separated by commas. `NAMESPACE=` allows nothing, and
    /// `NAMESPACE=*` everything.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut entries = Vec::new();
        for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let invalid = |why: &str| format!("{entry:?} is not NAMESPACE=HOST:PORT[/TARGET]: {why}");
            let (namespace, route) = entry.split_once('=').ok_or_else(|| invalid("the = is missing"))?;
            let (namespace, route) = (namespace.trim(), route.trim());
            if route.is_empty() {
                continue;
            }
            let (address, target) = route.split_once('/').unwrap_or((route, "*"));
            let address = (route != "*").then(|| address.parse::<ServerAddr>()).transpose();
            let address = address.map_err(|error| invalid(&error.to_string()))?;
            if [namespace, target].iter().any(|pattern| pattern.is_empty() || pattern.matches('*').count() > 1) {
                return Err(invalid("the namespace and the target must not be empty, and can each contain one *"));
            }
            entries.push(Entry { namespace: namespace.to_owned(), address, target: target.to_owned() });
        }
        Ok(Self((!text.trim().is_empty()).then_some(entries)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::shared::route_claims::Kind;

    #[test]
    fn only_listed_addresses_and_targets_are_allowed() {
        let text = "b=127.0.0.1:9999/b-shop/primary, team-*=Consul.example:8500/mysql/teams/*, *=[::1]:53, c=, d=*";
        let allowed: AllowedRoutes = text.parse().unwrap();
        for (namespace, address, target, expected) in [
            ("b", "127.0.0.1:9999", "b-shop/primary", true),
            ("b", "127.0.0.1:9999", "crm/primary", false),
            ("b", "localhost:9999", "b-shop/primary", false),
            ("a", "127.0.0.1:9999", "b-shop/primary", false),
            ("team-x", "consul.EXAMPLE:8500", "mysql/teams/x", true),
            ("team-x", "consul.example:8500", "mysql/master/x", false),
            ("c", "[::1]:53", "shop.example", true),
            ("c", "[::1]:54", "shop.example", false),
            ("d", "[::1]:54", "shop.example", true),
        ] {
            let slot = Slot { kind: Kind::HaProxy, address: address.to_owned(), target: target.to_owned() };
            assert_eq!(allowed.allows(namespace, &slot), expected, "{namespace} {address} {target}");
        }
    }

    #[test]
    fn empty_value_allows_everything_and_an_empty_entry_nothing() {
        let slot = Slot { kind: Kind::Dns, address: "10.0.0.53:53".to_owned(), target: "shop.example".to_owned() };
        assert_eq!(["", "*="].map(|text| text.parse::<AllowedRoutes>().unwrap().allows("a", &slot)), [true, false]);
    }

    #[test]
    fn malformed_entry_is_named_in_the_error() {
        for entry in ["10.0.0.9:9999", "a=10.0.0.9", "a=http://consul:8500", "=proxy:1", "a=proxy:1/", "a=proxy:1/*/*"]
        {
            let error = format!("b=proxy:1,{entry}").parse::<AllowedRoutes>().unwrap_err();
            assert!(error.starts_with(&format!("{entry:?} is not NAMESPACE=")), "{error}");
        }
    }
}
