//! What the keys in Consul tell of a primary, in the shape that orchestrator gave them.

use std::net::IpAddr;

use super::id::ServerAddr;

/// The ends of the keys of a cluster, each with its value; that of the first is empty. `ips`: addresses of the primary's
/// host; where it has none of a kind, that value is empty.
#[must_use]
pub fn told(primary: &ServerAddr, ips: &[IpAddr]) -> [(&'static str, String); 5] {
    // The least: a name with several addresses gives them in any order.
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

/// The key of which `key` would be a part, such as `KEY` for `KEY/port`; otherwise `key` itself.
pub fn parent(key: &str) -> &str {
    ["/hostname", "/port", "/ipv4", "/ipv6"].iter().find_map(|part| key.strip_suffix(part)).unwrap_or(key)
}
