//! Selects the proxy for the API server from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, by the rules of kubectl
//! (Go's `net/http`).
//!
//! kube 5.0 has other rules. It matches `NO_PROXY` against the proxy instead of the API server, rejects empty entries,
//! requires a scheme, and sends loopback and plain HTTP traffic to `HTTPS_PROXY`.

use std::net::IpAddr;

use ipnet::IpNet;

/// The address of an API server.
#[derive(Debug, Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) tls: bool,
    /// Host name or IP address, as written in the URL.
    pub(super) host: &'a str,
    pub(super) port: Option<u16>,
}

/// Returns the URL of the proxy for `to`, or `None` for a direct connection. `configured` is the kubeconfig's
/// `proxy-url`, which takes precedence over all variables. `env` reads an environment variable.
pub(super) fn select(
    to: Destination<'_>,
    configured: Option<&str>,
    env: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    if let Some(url) = configured.filter(|url| !url.is_empty()) {
        return Some(normalize(url));
    }
    let variable = |name: &str| {
        [name.to_owned(), name.to_lowercase()].iter().find_map(|name| env(name).filter(|value| !value.is_empty()))
    };
    let proxy = variable(if to.tls { "HTTPS_PROXY" } else { "HTTP_PROXY" })?;
    let host = to.host.trim_matches(['[', ']']).to_lowercase();
    let port = to.port.unwrap_or(if to.tls { 443 } else { 80 });
    let loopback = host == "localhost" || address(&host).is_some_and(|ip| ip.is_loopback());
    let no_proxy = variable("NO_PROXY").unwrap_or_default().to_lowercase();
    let excluded = no_proxy.split(',').any(|entry| excludes(entry.trim(), &host, port));
    (!loopback && !excluded).then(|| normalize(&proxy))
}

/// Adds the scheme and the SOCKS port that kubectl assumes. `socks5h` is an alias: the proxy always resolves the name.
fn normalize(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (scheme, rest) = (scheme.to_lowercase(), rest.trim_end_matches('/'));
    if !matches!(scheme.as_str(), "socks5" | "socks5h") {
        return format!("{scheme}://{rest}");
    }
    let server = rest.rsplit_once('@').map_or(rest, |(_, server)| server);
    let port = if split_port(server).1.is_some() { "" } else { ":1080" };
    format!("socks5://{rest}{port}")
}

/// Checks whether one entry of `NO_PROXY` matches the destination. A malformed entry matches nothing.
fn excludes(entry: &str, host: &str, port: u16) -> bool {
    if entry == "*" {
        return true;
    }
    let ip = address(host);
    if let Ok(network) = entry.parse::<IpNet>() {
        return ip.is_some_and(|ip| network.contains(&ip));
    }
    let (name, only_port) = split_port(entry);
    if name.is_empty() || only_port.is_some_and(|only| only != port.to_string()) {
        return false;
    }
    if ip.is_some() {
        return address(name) == ip;
    }
    match name.strip_prefix("*.").or_else(|| name.strip_prefix('.')) {
        Some(domain) => host.ends_with(&format!(".{domain}")),
        None => host == name || host.ends_with(&format!(".{name}")),
    }
}

/// Splits `host:port` or `[address]:port`. Any other text, such as a bare IPv6 address, is a host without a port.
fn split_port(text: &str) -> (&str, Option<&str>) {
    match text.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
            (host.trim_matches(['[', ']']), Some(port).filter(|port| !port.is_empty()))
        }
        _ => (text, None),
    }
}

fn address(host: &str) -> Option<IpAddr> {
    host.parse::<IpAddr>().ok().map(|ip| ip.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    const API: Destination<'static> = Destination { tls: true, host: "api.corp.example", port: Some(6443) };

    fn selected(to: Destination<'_>, configured: Option<&str>, env: &[(&str, &str)]) -> Option<String> {
        select(to, configured, |name| env.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn no_proxy_is_matched_against_the_api_server() {
        for (host, no_proxy, direct) in [
            ("api.corp.example", "", false),
            ("api.corp.example", "proxy.example", false),
            ("api.corp.example", "api.corp.example", true),
            ("API.corp.example", "Corp.Example", true),
            ("api.corp.example", "orp.example", false),
            ("api.corp.example", ".corp.example", true),
            ("api.corp.example", "*.corp.example", true),
            ("corp.example", ".corp.example", false),
            ("api.corp.example", "corp.example:6443", true),
            ("api.corp.example", "corp.example:443", false),
            ("api.corp.example", ", not a host,<local>, corp.example ,", true),
            ("api.corp.example", ",", false),
            ("api.corp.example", "other,*", true),
            ("192.0.2.7", "192.0.2.0/24", true),
            ("192.0.2.7", "192.0.2.128/25", false),
            ("192.0.2.7", "192.0.2.7:6443", true),
            ("192.0.2.7", "2.7", false),
            ("[2001:db8::1]", "2001:db8:0::1", true),
            ("[2001:db8::1]", "[2001:db8::1]:6443", true),
            ("[2001:db8::1]", "2001:db8::/32", true),
            ("[2001:db8::1]", "2001:db8::2", false),
            ("localhost", "", true),
            ("127.0.0.2", "", true),
            ("[::1]", "", true),
        ] {
            let env = [("HTTPS_PROXY", "http://proxy.example:3128"), ("no_proxy", no_proxy)];
            assert_eq!(selected(Destination { host, ..API }, None, &env).is_none(), direct, "{host} with {no_proxy:?}");
        }
    }

    #[test]
    fn the_scheme_of_the_api_server_selects_the_variable() {
        let env = [("HTTPS_PROXY", ""), ("https_proxy", "secure:1"), ("HTTP_PROXY", "plain:2"), ("http_proxy", "x:3")];
        assert_eq!(selected(API, None, &env).unwrap(), "http://secure:1");
        assert_eq!(selected(Destination { tls: false, ..API }, None, &env).unwrap(), "http://plain:2");
        assert_eq!(selected(Destination { tls: false, ..API }, None, &env[..2]), None);
    }

    #[test]
    fn proxy_url_of_the_kubeconfig_overrides_all_variables() {
        let env = [("HTTPS_PROXY", "other:1"), ("NO_PROXY", "*")];
        for (configured, expected) in [
            ("http://user:secret@proxy:3128/", "http://user:secret@proxy:3128"),
            ("socks5://[::1]:9050", "socks5://[::1]:9050"),
            ("socks5h://bastion", "socks5://bastion:1080"),
        ] {
            assert_eq!(selected(Destination { host: "localhost", ..API }, Some(configured), &env).unwrap(), expected);
        }
    }
}
