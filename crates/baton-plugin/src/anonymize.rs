//! Replaces host names and IP addresses in a support bundle with placeholders. A host gets the same placeholder in
//! every file.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use baton_core::model::id::ServerAddr;
use regex::{Captures, Match, Regex};
use serde_json::Value;

/// Collects host names and assigns placeholders such as `host-2` and `ip-5`.
#[derive(Debug)]
pub(super) struct Anonymizer {
    /// Matches `host:port`.
    server: Regex,
    /// Matches the host in a URL or in a MySQL account name (`'user'@'host'`).
    host: Regex,
    /// Matches text that may be an IPv6 address.
    long: Regex,
    /// Matches text that may be a host name or an IPv4 address.
    word: Regex,
    /// Names that are never replaced.
    kept: BTreeSet<String>,
    /// Maps each known host name, and its short form, to the full name.
    hosts: BTreeMap<String, String>,
    /// Placeholder assigned to each full host name or IP address.
    names: BTreeMap<String, String>,
}

impl Anonymizer {
    /// Creates an anonymizer with no known hosts. `kept` lists the names to leave unchanged, such as cluster names.
    pub(super) fn new(kept: BTreeSet<String>) -> Result<Self, regex::Error> {
        Ok(Self {
            server: Regex::new(r"[A-Za-z0-9][A-Za-z0-9._-]*:[0-9]{3,5}\b")?,
            host: Regex::new(r"(?:://|'@')([A-Za-z0-9][A-Za-z0-9._-]*)")?,
            long: Regex::new(r"[0-9A-Fa-f:.]{3,}")?,
            word: Regex::new(r"[A-Za-z0-9_][A-Za-z0-9._-]*")?,
            kept,
            hosts: BTreeMap::new(),
            names: BTreeMap::new(),
        })
    }

    /// Collects the host names that appear in a resource.
    pub(super) fn learn(&mut self, value: &Value) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| self.learn(item)),
            Value::Object(fields) => {
                for (field, value) in fields {
                    match (field.as_str(), value) {
                        ("host" | "domain" | "alias" | "tlsName", Value::String(host)) => self.host(host),
                        // Outside the DNS settings, `name` and `zone` also hold object names and failure domains. Treat
                        // only a value with a dot as a DNS name.
                        ("name" | "zone", Value::String(name)) if name.contains('.') => self.host(name),
                        (_, value) => self.learn(value),
                    }
                }
            }
            Value::String(text) => self.read(text),
            _ => {}
        }
    }

    /// Collects the host names in free text: from `host:port`, URLs and MySQL account names.
    pub(super) fn read(&mut self, text: &str) {
        let servers = self.server.find_iter(text).filter_map(|found| found.as_str().parse::<ServerAddr>().ok());
        let servers = servers.map(|server| server.host().to_owned());
        let hosts = self.host.captures_iter(text).filter_map(|found| Some(found.get(1)?.as_str().to_owned()));
        let all: Vec<_> = servers.chain(hosts).collect();
        all.iter().for_each(|host| self.host(host));
    }

    fn host(&mut self, host: &str) {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let named = host.contains(|c: char| c.is_ascii_alphabetic()) && host.parse::<IpAddr>().is_err();
        if !named || host == "localhost" || host.ends_with("baton.dev") || self.kept.contains(&host) {
            return;
        }
        // Also replace the short form, such as `db-1` for `db-1.prod.example`. A first label without a digit is
        // skipped, because it is likely to be an ordinary word.
        let short =
            host.split_once('.').map(|(short, _)| short).filter(|short| short.contains(|c: char| c.is_ascii_digit()));
        if let Some(short) = short.filter(|short| !self.kept.contains(*short)) {
            self.hosts.entry(short.to_owned()).or_insert_with(|| host.clone());
        }
        self.hosts.insert(host.clone(), host);
    }

    /// Replaces the host names and IP addresses in all string values of a resource.
    pub(super) fn resource(&mut self, value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.resource(item)),
            Value::Object(fields) => fields.values_mut().for_each(|value| self.resource(value)),
            Value::String(text) => *text = self.text(text),
            _ => {}
        }
    }

    /// Returns `text` with known host names and IP addresses replaced. Loopback and unspecified addresses are kept.
    pub(super) fn text(&mut self, text: &str) -> String {
        let Self { long, word, hosts, names, .. } = self;
        let mut name = |kind: &str, of: String| {
            let number = names.len() + 1;
            names.entry(of).or_insert_with(|| format!("{kind}-{number}")).clone()
        };
        let longs = long.replace_all(text, |found: &Captures<'_>| {
            let Some(all) = found.get(0) else { return String::new() };
            match address(all.as_str()).filter(|_| alone(text, all)) {
                Some((ip, rest)) => format!("{}{rest}", name("ip", ip.to_string())),
                None => all.as_str().to_owned(),
            }
        });
        let words = word.replace_all(&longs, |found: &Captures<'_>| {
            let all = found.get(0).map_or("", |all| all.as_str());
            let bare = all.trim_end_matches(['.', '-']);
            let rest = all.get(bare.len()..).unwrap_or_default();
            match (bare.parse::<Ipv4Addr>(), hosts.get(&bare.to_ascii_lowercase())) {
                (Ok(ip), _) if !ip.is_loopback() && !ip.is_unspecified() => {
                    format!("{}{rest}", name("ip", ip.to_string()))
                }
                (Err(_), Some(host)) => format!("{}{rest}", name("host", host.clone())),
                _ => all.to_owned(),
            }
        });
        words.into_owned()
    }
}

/// Parses an IPv6 address that may be followed by one punctuation character, and returns both. Ignores loopback and
/// unspecified addresses.
fn address(text: &str) -> Option<(Ipv6Addr, &str)> {
    let ends = [text.len(), text.len().saturating_sub(1)];
    let found = ends.into_iter().find_map(|end| Some((text.get(..end)?.parse::<Ipv6Addr>().ok()?, text.get(end..)?)));
    found.filter(|(ip, _)| !ip.is_loopback() && !ip.is_unspecified())
}

/// Checks that the match is not part of a longer word.
fn alone(text: &str, found: Match<'_>) -> bool {
    let part_of = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let before = text.get(..found.start()).and_then(|before| before.chars().next_back());
    let after = text.get(found.end()..).and_then(|after| after.chars().next());
    !before.is_some_and(part_of) && !after.is_some_and(part_of)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_host_gets_one_consistent_placeholder() {
        let mut anonymous = Anonymizer::new(["shop".to_owned()].into()).unwrap();
        anonymous.learn(&json!({
            "metadata": { "name": "shop" },
            "spec": { "servers": [{ "host": "db-1.prod.example" }, { "host": "10.0.0.7" }], "domain": "shop.db.example" },
            "status": { "primary": "db-2:3306", "problems": ["'baton'@'ops.example' is refused"] },
        }));
        anonymous.read("lost connection to db-3:3307 at 10:45:00.123");
        let text = "shop: db-1.prod.example:3306, db-1, db-10, db-2:3306. db-3 at 10.0.0.7:3306, [2001:db8::1]:3306, \
                    2001:db8::1: no; 10.0.0.7. shop.db.example; ops.example; 8.0.36; 127.0.0.1; baton::core::id 10:45:00 \
                    0f1e2d3c-0000-0000-0000-000000000001:1-5";
        assert_eq!(
            anonymous.text(text),
            "shop: host-2:3306, host-2, db-10, host-3:3306. host-4 at ip-5:3306, [ip-1]:3306, ip-1: no; ip-5. host-6; \
             host-7; 8.0.36; 127.0.0.1; baton::core::id 10:45:00 0f1e2d3c-0000-0000-0000-000000000001:1-5"
        );
        let mut resource = json!({ "db-2": ["db-2 reaches 10.0.0.7"] });
        anonymous.resource(&mut resource);
        assert_eq!(resource, json!({ "db-2": ["host-3 reaches ip-5"] }));
    }
}
