//! The Consul keys that publish a cluster's primary, in orchestrator's layout.

use std::net::IpAddr;

use crate::model::id::ServerAddr;

/// Returns the suffixes of a cluster's keys, each with its value. The first suffix is empty. `ips` holds the IP
/// addresses of the primary's host. The value of `/ipv4` or `/ipv6` is empty if the host has no address of that family.
pub fn primary_entries(primary: &ServerAddr, ips: &[IpAddr]) -> [(&'static str, String); 5] {
    // Use the lowest address to keep the value stable, because DNS returns multiple addresses in any order.
    let least = |of: fn(&IpAddr) -> bool| {
        let least = ips.iter().filter(|ip| of(ip)).min();
        least.map(ToString::to_string).unwrap_or_default()
    };
    [
        ("", primary.to_string()),
        ("/hostname", primary.host().to_owned()),
        ("/port", primary.port().to_string()),
        ("/ipv4", least(IpAddr::is_ipv4)),
        ("/ipv6", least(IpAddr::is_ipv6)),
    ]
}

/// Strips a known suffix from a Consul key, for example `KEY/port` to `KEY`. Returns any other key unchanged.
pub fn parent(key: &str) -> &str {
    ["/hostname", "/port", "/ipv4", "/ipv6"].iter().find_map(|part| key.strip_suffix(part)).unwrap_or(key)
}
