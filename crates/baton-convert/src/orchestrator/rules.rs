//! The validation that orchestrator performs at startup. The import applies the same rules, because orchestrator cannot
//! have been running with a file that violates them.
//!
//! The import does not check that credential files are readable, because they are on another machine.

use super::file::File;

/// Returns all rule violations in the file.
pub(super) fn violations(file: &File) -> Vec<String> {
    let two_names = |one: &str, other: &str, differ: bool| {
        differ.then(|| format!("{one} and {other} are synonyms with different values: only one may be set"))
    };
    let needs = |what: &str, missing: bool| missing.then(|| what.to_owned());
    let both = |one: &str, other: &str| file.text(one).zip(file.text(other)).is_some_and(|(one, other)| one != other);
    let number = |name: &str| file.number(name).unwrap_or_default();
    let (postpone, postpone_slave) = ("PostponeReplicaRecoveryOnLagMinutes", "PostponeSlaveRecoveryOnLagMinutes");
    let (lag, slave_lag) = (number(postpone), number(postpone_slave));
    let no_lag_query = file.text("ReplicationLagQuery").or(file.text("SlaveLagQuery")).is_none();
    let sqlite = file.text("BackendDB").is_some_and(|backend| backend.contains("sqlite"));
    let raft = file.flag("RaftEnabled");
    // `RaftBind` has a default, so it is missing only if the file sets it to an empty string.
    let no_bind = file.value("RaftBind").is_some() && file.text("RaftBind").is_none();
    let exclusive = ["FailMasterPromotionIfSQLThreadNotUpToDate", "DelayMasterPromotionIfSQLThreadNotUpToDate"];
    let port = file.number("DefaultInstancePort").filter(|port| !(1..=65535).contains(port));
    [
        two_names("ReplicationLagQuery", "SlaveLagQuery", both("ReplicationLagQuery", "SlaveLagQuery")),
        exclusive.iter().all(|name| file.flag(name)).then(|| {
            let [fail, delay] = exclusive;
            format!("{fail} and {delay} are mutually exclusive; enable only one")
        }),
        needs(
            "FailMasterPromotionOnLagMinutes requires ReplicationLagQuery to measure the lag",
            number("FailMasterPromotionOnLagMinutes") > 0 && no_lag_query,
        ),
        two_names(postpone, postpone_slave, lag != 0 && slave_lag != 0 && lag != slave_lag),
        needs("SQLite3DataFile must be set when BackendDB is sqlite", sqlite && file.text("SQLite3DataFile").is_none()),
        needs("RaftDataDir must be defined when RaftEnabled is true", raft && file.text("RaftDataDir").is_none()),
        needs("RaftBind must be defined when RaftEnabled is true", raft && no_bind),
        file.text("HTTPAdvertise").and_then(advertised).map(|problem| format!("HTTPAdvertise {problem}")),
        port.map(|port| format!("DefaultInstancePort {port} is not a port from 1 to 65535")),
    ]
    .into_iter()
    .flatten()
    .chain(dead_servers(file))
    .collect()
}

/// Returns the problem with an `HTTPAdvertise` URL, which must have the form `SCHEME://HOST:PORT` with no path.
fn advertised(url: &str) -> Option<&'static str> {
    let Some((_, rest)) = url.split_once("://").filter(|(scheme, _)| !scheme.is_empty()) else {
        return Some("must start with a scheme, such as http:// or https://");
    };
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let place = authority.rsplit_once('@').map_or(authority, |(_, place)| place);
    let (host, port) = place.rsplit_once(':').filter(|_| !place.ends_with(']')).unwrap_or((place, ""));
    match () {
        () if host.is_empty() => Some("has no host"),
        () if port.is_empty() => Some("has no port"),
        () if path.starts_with('/') => Some("must not have a path"),
        () => None,
    }
}

/// Checks the limits that Percona's fork puts on its settings for polling dead servers.
fn dead_servers(file: &File) -> impl Iterator<Item = String> {
    let factor = file.value("DeadInstancePollSecondsMultiplyFactor").and_then(serde_json::Value::as_f64);
    let (longest, poll) = (file.number("DeadInstancePollSecondsMax"), file.number("InstancePollSeconds").unwrap_or(5));
    let factor = factor.filter(|factor| *factor < 1.0);
    let factor = factor.map(|factor| format!("DeadInstancePollSecondsMultiplyFactor {factor} is less than 1"));
    let longest = longest.filter(|longest| *longest < poll);
    let longest = longest.map(|longest| {
        format!("DeadInstancePollSecondsMax {longest} is less than InstancePollSeconds, which is {poll}")
    });
    factor.into_iter().chain(longest)
}

#[cfg(test)]
mod tests {
    use super::advertised;

    #[test]
    fn http_advertise_needs_scheme_host_and_port_but_no_path() {
        for (url, problem) in [
            ("http://10.0.0.1:3000", None),
            ("https://[::1]:3000", None),
            ("10.0.0.1:3000", Some("scheme")),
            ("http://:3000", Some("host")),
            ("http://10.0.0.1", Some("port")),
            ("http://[::1]", Some("port")),
            ("http://10.0.0.1:3000/", Some("path")),
        ] {
            let found = advertised(url);
            assert_eq!(found.is_some(), problem.is_some(), "{url}: {found:?}");
            assert!(found.unwrap_or_default().contains(problem.unwrap_or_default()), "{url}: {found:?}");
        }
    }
}
