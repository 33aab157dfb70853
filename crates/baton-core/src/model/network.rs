//! IP networks in CIDR notation, and the hosts to which Baton logs in by default.

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

use serde::{Deserialize, Serialize};

/// An IPv4 or IPv6 network, such as `10.20.0.0/16`. An address without a prefix length is a network of one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Network {
    address: IpAddr,
    prefix_len: u32,
}

/// The hosts to which Baton logs in after its first contact with a cluster, unless `discovery.networks` is set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Admitted {
    /// The host names of the members, which may resolve to any address.
    pub names: BTreeSet<String>,
    /// The subnets of the members.
    pub subnets: BTreeSet<Network>,
}

impl Admitted {
    /// Whether Baton may log in to `host` at the address `ip`.
    pub fn allows(&self, host: &str, ip: IpAddr) -> bool {
        self.names.contains(host) || self.subnets.contains(&Network::subnet_of(ip))
    }
}

/// Error for a text that is not an IP address or a network in CIDR notation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an IP address or a network such as 10.20.0.0/16 or 2001:db8::/32")]
pub struct NetworkError(String);

/// The address as a number, and its length in bits.
fn bits(address: IpAddr) -> (u128, u32) {
    match address {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

impl Network {
    /// Returns the /24 of an IPv4 address, or the /64 of an IPv6 address. MySQL does not report the real prefix length.
    pub(crate) fn subnet_of(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(ip) => Self { address: Ipv4Addr::from_bits(ip.to_bits() >> 8 << 8).into(), prefix_len: 24 },
            IpAddr::V6(ip) => Self { address: Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(), prefix_len: 64 },
        }
    }

    /// Whether the network contains `address`. An IPv4-mapped IPv6 address counts as its IPv4 address.
    pub fn contains(&self, address: IpAddr) -> bool {
        let ((own, own_len), (other, other_len)) = (bits(self.address), bits(address.to_canonical()));
        let host_bits = own_len.saturating_sub(self.prefix_len);
        own_len == other_len && (own ^ other).checked_shr(host_bits).unwrap_or(0) == 0
    }

    /// Whether the network contains every address of its family.
    pub fn is_everything(&self) -> bool {
        self.prefix_len == 0
    }
}

impl FromStr for Network {
    type Err = NetworkError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || NetworkError(text.to_owned());
        let (address, prefix_len) = text.split_once('/').map_or((text, None), |(address, len)| (address, Some(len)));
        let address: IpAddr = address.trim().parse().map_err(|_| error())?;
        let (_, max) = bits(address);
        let prefix_len = prefix_len.map_or(Some(max), |len| len.trim().parse().ok());
        let prefix_len = prefix_len.filter(|len| *len <= max).ok_or_else(error)?;
        Ok(match prefix_len.checked_sub(96) {
            Some(prefix_len) if address.to_canonical().is_ipv4() => {
                Self { address: address.to_canonical(), prefix_len }
            }
            _ => Self { address, prefix_len },
        })
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (network, inside, outside) in [
            ("10.20.0.0/16", "10.20.255.255", "10.21.0.0"),
            (" 10.20.3.4/23 ", "10.20.2.0", "10.20.4.0"),
            ("10.20.0.0/16", "::ffff:10.20.0.1", "::10.20.0.1"),
            ("::ffff:10.20.0.0/112", "10.20.0.1", "10.21.0.1"),
            ("192.0.2.7", "192.0.2.7", "192.0.2.6"),
            ("0.0.0.0/0", "203.0.113.1", "2001:db8::1"),
            ("2001:DB8::/32", "2001:db8:ffff::1", "2001:db9::"),
            ("::/0", "2001:db8::1", "::ffff:192.0.2.1"),
        ] {
            let parsed: Network = network.parse().unwrap();
            let contains = [inside, outside].map(|address| parsed.contains(address.parse().unwrap()));
            assert_eq!(contains, [true, false], "{network}");
            assert_eq!(parsed.to_string().parse(), Ok(parsed));
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "db-1", "10.20/16", "10.0.0.0/", "10.0.0.0/33", "10.0.0.0/-1", "::/129", "10.0.0.0/8/8"] {
            assert_eq!(text.parse::<Network>(), Err(NetworkError(text.to_owned())));
        }
    }
}
