//! Authentication by a reverse proxy that passes the user name in a header. Any client can send such a header, so it is
//! accepted only from a trusted proxy.

use std::{net::IpAddr, str::FromStr};

use axum::http::{HeaderMap, HeaderName};
use ipnet::IpNet;

use super::server::Peer;

/// Trusted proxies and the headers in which they identify the user.
#[derive(Debug, Clone)]
pub struct Proxies {
    /// Trusted proxies.
    pub from: Vec<Proxy>,
    /// Header that holds the user name.
    pub user: HeaderName,
    /// Header that holds the user's groups, separated by commas.
    pub groups: HeaderName,
}

/// Identification of a trusted proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proxy {
    /// The proxy's address is in this network.
    Network(IpNet),
    /// The proxy's client certificate has this common name.
    Certificate(String),
}

impl FromStr for Proxy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let network = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        match network {
            Ok(network) => Ok(Self::Network(network)),
            Err(_) if text.is_empty() || text.contains('/') => {
                Err("expected an IP address, a CIDR network or the common name of a client certificate".to_owned())
            }
            Err(_) => Ok(Self::Certificate(text.to_owned())),
        }
    }
}

impl Proxies {
    /// Checks whether `peer` is a trusted proxy.
    pub(super) fn include(&self, peer: &Peer) -> bool {
        let address = peer.address.ip();
        self.from.iter().any(|proxy| match proxy {
            Proxy::Network(network) => network.contains(&address),
            Proxy::Certificate(name) => peer.certificate.as_ref() == Some(name),
        })
    }

    /// Reads the user and groups from the proxy's headers. Returns `None` if the user is missing or either header
    /// occurs twice. A duplicate means that the proxy passed on a header that the client supplied.
    pub(super) fn identity(&self, headers: &HeaderMap) -> Option<(String, Vec<String>)> {
        let mut users = headers.get_all(&self.user).iter();
        let (user, None) = (users.next()?.to_str().ok()?, users.next()) else { return None };
        let mut groups = headers.get_all(&self.groups).iter();
        let (groups, None) = (groups.next(), groups.next()) else { return None };
        let groups = groups.and_then(|value| value.to_str().ok()).unwrap_or_default();
        let groups = groups.split(',').map(|group| group.trim().to_owned());
        Some((user.to_owned(), groups.filter(|group| !group.is_empty()).collect()))
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn duplicate_proxy_headers_are_rejected() {
        let proxies = Proxies {
            from: Vec::new(),
            user: HeaderName::from_static("x-forwarded-user"),
            groups: HeaderName::from_static("x-forwarded-groups"),
        };
        let identity = |lines: &[(&'static str, &'static str)]| {
            let mut headers = HeaderMap::new();
            for (name, value) in lines {
                headers.append(*name, HeaderValue::from_static(value));
            }
            proxies.identity(&headers)
        };
        let (ann, dba) = (("x-forwarded-user", "ann"), ("x-forwarded-groups", "dba"));
        assert_eq!(identity(&[ann, dba]), Some(("ann".to_owned(), vec!["dba".to_owned()])));
        assert_eq!(identity(&[ann]), Some(("ann".to_owned(), Vec::new())));
        assert_eq!((identity(&[ann, ann]), identity(&[ann, dba, dba])), (None, None));
    }

    #[test]
    fn proxy_is_trusted_by_address_network_or_certificate() {
        let proxies = |from: &str| Proxies {
            from: vec![from.parse().unwrap()],
            user: HeaderName::from_static("x-forwarded-user"),
            groups: HeaderName::from_static("x-forwarded-groups"),
        };
        let peer = |address: &str, certificate: Option<&str>| {
            Peer::new(address.parse().unwrap(), certificate.map(str::to_owned))
        };
        for (from, address, certificate, trusted) in [
            ("10.0.0.0/8", "10.1.2.3:9", None, true),
            ("10.0.0.0/8", "[::ffff:10.1.2.3]:9", None, true),
            ("10.0.0.0/8", "11.1.2.3:9", None, false),
            ("10.0.0.7", "10.0.0.7:9", None, true),
            ("10.0.0.7", "10.0.0.8:9", Some("10.0.0.7"), false),
            ("ingress", "10.0.0.8:9", Some("ingress"), true),
            ("ingress", "10.0.0.8:9", Some("ann"), false),
            ("ingress", "10.0.0.8:9", None, false),
        ] {
            assert_eq!(proxies(from).include(&peer(address, certificate)), trusted, "{from} {address} {certificate:?}");
        }
        assert!("10.0.0.0/33".parse::<Proxy>().is_err() && "".parse::<Proxy>().is_err());
    }
}
