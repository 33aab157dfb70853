//! Finds what can still write to a source that has `read_only`: another server, or an account with `SUPER` or
//! `CONNECTION_ADMIN`.

use std::collections::BTreeSet;

use baton_mysql::session::Session;
use mysql_async::Row;

use super::{query, records};
use crate::{accounts::AccountName, connection::Record, error::Result, sql::server as sql, text::list};

/// The relation of the source to other servers that may accept writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Upstream {
    /// There is none.
    None,
    /// The source is a replica or a cluster member, and shows no missing transaction.
    Current,
    /// The source is a replica that is behind, or whose replication has stopped.
    Behind,
}

/// Reads the source's relation to other servers.
///
/// # Errors
/// The source does not respond, or denies a query.
pub async fn upstream(session: &mut Session) -> Result<Upstream> {
    let text = sql::upstream(session.version);
    let [channels, other, nodes] = query(session, "read the replication status of the source", &text).await?;
    let has_peers = records(other).any(|it| it.number(0) == 1) || records(nodes).any(|it| it.number(1) > 1);
    Ok(if channels.iter().any(is_behind) {
        Upstream::Behind
    } else if has_peers || !channels.is_empty() {
        Upstream::Current
    } else {
        Upstream::None
    })
}

/// Evaluates a row of `SHOW REPLICA STATUS`, which has other column names before MySQL 8.0.22.
fn is_behind(channel: &Row) -> bool {
    let record = Record::from(channel.clone());
    let value = |start: &str, end: &str| {
        let is_wanted = |name: &str| name.starts_with(start) && name.ends_with(end);
        channel.columns_ref().iter().position(|column| is_wanted(&column.name_str())).map(|index| record.text(index))
    };
    let runs = |thread| value("", thread).is_some_and(|state| state == "Yes");
    let is_current =
        runs("_IO_Running") && runs("_SQL_Running") && value("Seconds_Behind_", "").is_some_and(|it| it == "0");
    !is_current && !value("Channel_Name", "").is_some_and(|name| name.starts_with("group_replication_"))
}

/// The accounts that `read_only` does not stop, apart from those of the provider and of Baton.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Privileged {
    /// A list of those that have a session, a routine or a running event, or `None` if there is none.
    pub connected: Option<String>,
    /// A list of those with which a client on another machine can log in, or `None` if there is none.
    pub usable: Option<String>,
}

/// Reads the privileged accounts and their sessions. It ignores the sessions that have run [`mark_session`].
///
/// # Errors
/// The source does not respond, or denies a query.
pub async fn privileged(session: &mut Session) -> Result<Privileged> {
    let text = sql::privileged(session.version);
    let results = query(session, "read the accounts and sessions of the source", &text).await?;
    Ok(evaluate(results.map(|rows| records(rows).collect())))
}

fn evaluate([sessions, accounts, roles]: [Vec<Record>; 3]) -> Privileged {
    let name = |record: &Record, at| AccountName { user: record.text(at), host: record.text(at + 1) };
    let mut able = BTreeSet::from_iter(accounts.iter().filter(|it| it.number(3) == 1).map(|it| name(it, 0)));
    loop {
        let (count, by_role) = (able.len(), roles.iter().filter(|it| able.contains(&name(it, 0))));
        able.extend(Vec::from_iter(by_role.map(|it| name(it, 2))));
        if able.len() == count {
            break;
        }
    }
    let is_mandatory = accounts.iter().any(|it| it.number(4) == 1 && able.contains(&name(it, 0)));
    let all = accounts.iter().map(|it| (name(it, 0), it.number(2) == 1));
    let all =
        all.filter(|(name, _)| (is_mandatory || able.contains(name)) && (name.is_copied() || name.is_local_root()));
    let (users, all) = (BTreeSet::from_iter(sessions.iter().map(|it| it.text(0))), BTreeSet::from_iter(all));
    let listed = |names: String| Some(names).filter(|names| !names.is_empty());
    Privileged {
        // A session does not show the host of its account.
        connected: listed(list(all.iter().filter(|(name, _)| users.contains(&name.user)).map(|(name, _)| name))),
        usable: listed(list(all.iter().filter(|(name, locked)| !locked && !name.is_local()).map(|(name, _)| name))),
    }
}

/// Keeps a session from counting as a client in [`privileged`].
///
/// # Errors
/// The source does not respond. A source that refuses named locks, as Galera can, is no error.
pub async fn mark_session(session: &mut Session) -> Result<()> {
    match query::<0>(session, "mark the session on the source", sql::MARK_SESSION).await {
        Err(error) if error.code.is_none() => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(text: &str) -> Vec<Record> {
        let record = |row: &str| Record(row.split(' ').map(|value| Some(value.into())).collect());
        text.split_terminator(", ").map(record).collect()
    }

    #[test]
    fn privilege_counts_through_roles_but_not_for_the_provider() {
        let accounts =
            "root localhost 0 1 0, rdsadmin localhost 0 1 0, top % 1 1 0, middle % 1 0 0, app % 0 0 0, web % 0 0 0";
        let found = |sessions, roles| evaluate([rows(sessions), rows(accounts), rows(roles)]);
        assert_eq!(found("rdsadmin, app, web", ""), Privileged::default());
        assert_eq!(found("root", "").connected.as_deref(), Some("root@localhost"));
        let by_role = found("web", "middle % app %, top % middle %");
        assert_eq!((by_role.connected, by_role.usable.as_deref()), (None, Some("app@%")));
        let mandatory = evaluate([rows("web"), rows("top % 1 1 1, web % 0 0 0"), rows("")]);
        assert_eq!(mandatory.connected.as_deref(), Some("web@%"));
    }
}
