//! Describes the connections that planned work would close. Performs no IO.

use std::{cmp::Reverse, collections::BTreeMap};

use baton_proxy::control::Report;

use crate::v1alpha1::mysql_cluster::proxy::{WOULD_CLOSE, WOULD_CLOSE_READERS};

/// Number of groups of connections that a message names.
const GROUPS_MAX: usize = 5;

/// Numbers of connections by account and reason.
type Counts<'a> = BTreeMap<(&'a str, &'a str), u64>;

/// Returns their numbers, with the accounts and the remedies of the largest groups. Returns `None` if all would move.
pub(super) fn describe<'a>(reports: impl Iterator<Item = &'a Report>) -> Option<String> {
    let (mut writers, mut readers) = Default::default();
    for report in reports {
        report.would_close.iter().for_each(|(user, reasons)| add(&mut writers, user, reasons));
        report.would_close_readers.iter().for_each(|(user, reasons)| add(&mut readers, user, reasons));
    }
    let parts = [describe_counts(WOULD_CLOSE, writers), describe_counts(WOULD_CLOSE_READERS, readers)];
    parts.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
}

fn add<'a>(counts: &mut Counts<'a>, user: &'a str, reasons: &'a BTreeMap<String, u64>) {
    for (reason, count) in reasons {
        *counts.entry((user, reason)).or_default() += count;
    }
}

fn describe_counts(start: &str, counts: Counts<'_>) -> Option<String> {
    let total = Some(counts.values().sum::<u64>()).filter(|total| *total > 0)?;
    let mut groups = Vec::from_iter(counts);
    groups.sort_by_key(|(_, count)| Reverse(*count));
    let named = groups.iter().take(GROUPS_MAX).map(|((user, reason), count)| {
        let whose = if user.is_empty() { String::new() } else { format!(" of {user:?}") };
        format!("{count}{whose} with {reason} ({})", remedy(reason))
    });
    let (plural, rest) =
        (if total == 1 { "" } else { "s" }, if groups.len() > GROUPS_MAX { ", and others" } else { "" });
    Some(format!("{start} {total} connection{plural}: {}{rest}", Vec::from_iter(named).join(", ")))
}

fn remedy(reason: &str) -> &'static str {
    match reason {
        "PasswordUnknown" => "use TLS, or add the account's Secret to spec.routing.proxy.accountSecretNames",
        "OpenTransaction" => "commit before a connection becomes idle",
        "OpenCursor" => "close each statement that has a cursor",
        "TableLock" | "UserLock" => "release the lock, or let the client reconnect",
        "TemporaryTable" => "drop each one in a statement of its own",
        "SqlPrepare" => "run DEALLOCATE PREPARE",
        "BinlogStream" => "let the reader reconnect",
        "ServerNotSupported" => "upgrade to MySQL 5.7.20 or later",
        _ => "let the pool reset the connections that it takes back",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_group_of_all_proxies_comes_first() {
        let of = |reason: &str, count| BTreeMap::from([(reason.to_owned(), count)]);
        let named = Report { would_close: [("app".to_owned(), of("SqlPrepare", 2))].into(), ..Report::default() };
        let unnamed = Report { would_close: [(String::new(), of("BinlogStream", 3))].into(), ..Report::default() };
        assert_eq!(describe([Report::default()].iter()), None);
        assert_eq!(
            describe([&unnamed, &named, &named].into_iter()).unwrap(),
            "a switchover would close 7 connections: 4 of \"app\" with SqlPrepare (run DEALLOCATE PREPARE), \
             3 with BinlogStream (let the reader reconnect)"
        );
    }

    #[test]
    fn readers_are_named_separately() {
        let would_close_readers = [("report".to_owned(), [("SqlPrepare".to_owned(), 1)].into())].into();
        assert_eq!(
            describe([Report { would_close_readers, ..Report::default() }].iter()).unwrap(),
            "a restart of the replicas would close 1 connection: 1 of \"report\" with SqlPrepare (run DEALLOCATE PREPARE)"
        );
    }
}
