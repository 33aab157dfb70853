//! Evaluates whether a replica could log in to a new source.
//!
//! The best evidence is Baton's own test login. It is not available if Baton lacks the password, or if the account is
//! limited to the replicas' hosts. The replica's connection to the primary is the evidence then, provided that the new
//! source has the same account and the password has not changed since that connection was made.

use crate::model::{
    observation::{AccountEntry, Channel, Login, Observation, Receiver},
    snapshot::contact::no_connection,
};

const TLS_REMEDY: &str = "run CHANGE REPLICATION SOURCE TO SOURCE_SSL = 1 on the replica";

fn admits(login: &Login, channel: &Channel) -> bool {
    login.refusal.is_none() && (channel.tls || !login.requires_tls)
}

/// Returns the test login with the account that a channel would use. The channel switches to the Secret's account if
/// the source accepts it, and otherwise keeps its own.
fn test_login<'a>(channel: &Channel, logins: &'a [Login]) -> Option<&'a Login> {
    let secret = logins.iter().find(|login| login.from_secret);
    let usable = |login: &&Login| channel.setup.user.as_ref().is_some_and(|it| it.is_empty() || *it == login.user);
    let own = logins.iter().filter(|login| !login.from_secret).find(usable);
    secret.filter(|login| admits(login, channel)).or(own).or(secret.filter(usable))
}

/// Returns why a source with these test logins would refuse a channel, and how to fix it.
pub(super) fn refused(channel: &Channel, logins: &[Login]) -> Option<String> {
    let login = test_login(channel, logins).filter(|login| !admits(login, channel))?;
    let (refusal, remedy) = match &login.refusal {
        Some(refusal) => login.refuses_replicas().then_some((refusal.as_str(), login.remedy()))?,
        None => ("the account requires TLS", TLS_REMEDY),
    };
    Some(format!("the new primary rejects the replication account {} ({refusal}); {remedy}", login.user))
}

/// Returns why nothing shows that a channel from `primary` could log in to `source`, and how to fix it.
pub(crate) fn unverified_login(
    channel: &Channel,
    source: &Observation,
    primary: Option<&Observation>,
) -> Option<String> {
    let user = channel.setup.user.as_deref()?;
    let login = test_login(channel, &source.setup.logins);
    if login.is_some_and(|login| admits(login, channel)) {
        return None;
    }
    let test = match login.and_then(|login| login.refusal.as_ref()) {
        Some(refusal) => format!("Baton's test of the replication account {user} is refused ({refusal})"),
        None => format!("Baton has not tested the replication account {user}"),
    };
    let remedy = Login::default().remedy();
    let Some((current, new)) = primary.and_then(|primary| entries(primary, user)).zip(entries(source, user)) else {
        return Some(format!("{test}; {remedy}, or grant Baton SELECT on mysql.user (MariaDB: mysql.global_priv)"));
    };
    if let Some(problem) = new.iter().find_map(|entry| entry.problem) {
        return Some(format!("{problem} for the replication account {user}; {}", problem.remedy()));
    }
    if !channel.tls && new.iter().any(|entry| entry.requires_tls) {
        return Some(format!("the replication account {user} requires TLS; {TLS_REMEDY}"));
    }
    let copied = |entry: &&AccountEntry| new.iter().any(|other| other.checksum == entry.checksum);
    let rejected = channel.receiver_error.as_ref().is_some_and(|error| !no_connection(error));
    let doubt = match () {
        () if current.is_empty() || !current.iter().all(copied) => "the candidate lacks the primary's copy of it",
        () if current.iter().any(|entry| entry.changed_since_login) => "its password changed after a replica connected",
        () if channel.receiver == Receiver::Stopped || rejected => "the replica is not connected to the primary",
        () => return None,
    };
    Some(format!("{test}, and {doubt}; {remedy}"))
}

/// Returns a server's accounts with this user name, or `None` if Baton has not read them.
fn entries<'a>(seen: &'a Observation, user: &str) -> Option<Vec<&'a AccountEntry>> {
    Some(seen.setup.accounts.as_ref()?.iter().filter(|entry| entry.user == user).collect())
}
