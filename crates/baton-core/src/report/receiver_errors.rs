//! Describes the errors of replicas' receiver threads for the status: MySQL's text and a remedy.
//!
//! Errors of appliers are not quoted, because they can contain rows.

use super::printable;
use crate::model::{
    id::ServerAddr,
    observation::{AccountProblem, Channel, Observation, Receiver, ThreadError},
    snapshot::{Snapshot, contact::no_connection},
};

/// Maximum number of replicas whose errors one message quotes.
const REPLICAS_MAX: usize = 4;

/// Describes the error of a server's receiver that is not connected, if it has one.
pub fn of_server(seen: &Observation) -> Option<String> {
    let failed = |channel: &&Channel| channel.receiver != Receiver::Running;
    let error = seen.channels.iter().filter(failed).find_map(|channel| channel.receiver_error.as_ref())?;
    let text = printable::line(&without_attempts(&error.message));
    Some(format!("the receiver thread has error {}: {text}; hint: {}", error.code, remedy(error)))
}

/// Returns the receiver errors of the responding replicas of `source`, or of all servers, as a suffix for a message.
pub fn suffix(snapshot: &Snapshot, source: Option<&ServerAddr>) -> String {
    let servers = source.map_or_else(|| snapshot.servers.iter().collect(), |source| snapshot.replicas_of(source));
    let stall = |addr| {
        let text =
            "the receiver thread runs, but is over a minute behind; hint: check the free disk space and the network";
        is_stalled(snapshot, addr).then(|| text.to_owned())
    };
    let errors = servers
        .into_iter()
        .filter_map(|(addr, state)| Some((addr, of_server(state.answering()?).or_else(|| stall(addr))?)));
    errors.take(REPLICAS_MAX).map(|(addr, error)| format!("; on {addr}, {error}")).collect::<Vec<_>>().concat()
}

/// Checks whether a direct replica's receiver runs, and yet has not received old transactions of the primary.
pub fn is_stalled(snapshot: &Snapshot, addr: &ServerAddr) -> bool {
    let runs = |channel: &Channel| {
        channel.receiver == Receiver::Running && snapshot.source_of(channel) == snapshot.primary.as_ref()
    };
    let Some(state) = snapshot.servers.get(addr) else { return false };
    state.answering().is_some_and(|seen| state.lag.is_stalled(seen) && seen.channels.iter().any(runs))
}

/// Removes the count of connection attempts from an error message, so that the status does not change with each one.
fn without_attempts(message: &str) -> String {
    let Some((target, rest)) = [". This was attempt", " - retry-time"].iter().find_map(|it| message.split_once(it))
    else {
        return message.to_owned();
    };
    match ["Message: ", "message: "].iter().find_map(|label| rest.split_once(label)) {
        Some((_, cause)) => format!("{target}: {cause}"),
        None => target.to_owned(),
    }
}

fn remedy(error: &ThreadError) -> &'static str {
    match error.code {
        code if let Some(problem) = AccountProblem::of_error(code) => problem.remedy(),
        _ if no_connection(error) => "check that the source runs, and that the replica can reach its address",
        1040 | 1203 | 1226 => "raise max_connections on the source, or the account's connection limit",
        1044 | 1045 | 1130 | 1698 => {
            "check that the account exists on the source for the replica's host, and correct SOURCE_USER and \
             SOURCE_PASSWORD with CHANGE REPLICATION SOURCE"
        }
        1129 => "unblock the replica's host with TRUNCATE TABLE performance_schema.host_cache on the source",
        1227 | 1597 | 13120 => "check that the account has REPLICATION SLAVE on the source, then run START REPLICA",
        2026 | 2061 | 3159 => {
            "check the channel's TLS options and the source's certificate, or set GET_SOURCE_PUBLIC_KEY"
        }
        3032 => "turn offline_mode off on the source, unless Baton has fenced it",
        // MySQL 8.0 and newer report the source's error 1236 as 13114, and have new numbers for the errors below too.
        1236 | 13114 => {
            "if the source has purged binary logs that the replica needs, or lacks its transactions, rebuild the \
             replica from a copy; otherwise fix the cause and run START REPLICA"
        }
        1595 | 13122 => "check the disk that holds the relay log, then run START REPLICA",
        _ => "fix the cause, then run START REPLICA",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::{Cluster, addr};

    #[test]
    fn error_is_quoted_with_a_remedy_and_without_the_attempt() {
        for (message, text) in [
            (
                "Error connecting to source 'repl@p:3306'. This was attempt 7/10, with a delay of 1 seconds between \
                 attempts. Message: Your password has expired.",
                "Error connecting to source 'repl@p:3306': Your password has expired.",
            ),
            (
                "error connecting to master 'repl@p:3306' - retry-time: 1  retries: 7",
                "error connecting to master 'repl@p:3306'",
            ),
            ("error connecting - retry-time: 1  maximum-retries: 9  message: a\nb", "error connecting: a\\nb"),
        ] {
            let mut cluster = Cluster::primary_and_replicas(2);
            let channel = &mut cluster.server("r2").observation.channels[0];
            channel.receiver = Receiver::Connecting;
            channel.receiver_error = Some(ThreadError { code: 1862, message: message.to_owned() });
            let (snapshot, remedy) = (cluster.look(), AccountProblem::Expired.remedy());
            let expected = format!("; on r2:3306, the receiver thread has error 1862: {text}; hint: {remedy}");
            assert_eq!([suffix(&snapshot, Some(&addr("p"))), suffix(&snapshot, None)], [expected.as_str(); 2]);
            assert_eq!(suffix(&snapshot, Some(&addr("r1"))), "");
        }
    }
}
