//! Keeps the passwords that Baton knows out of the text that it reads from a server.

use secrecy::ExposeSecret;

use super::{
    definition::Definition,
    error::SessionError,
    options::{Account, Options},
};
use baton_core::{
    model::observation::{Facts, FailureKind, Observation},
    report::redact::{redact, reveals, unlike_user},
};

/// Error message for a user-defined query whose result contains a password.
const WITHHELD: &str = "the query result was discarded because it contains a password";

/// The accounts in the cluster's Secret, whose passwords are removed from errors and query results.
#[derive(Debug, Clone, Default)]
pub(super) struct Passwords(Vec<Account>);

impl Passwords {
    pub(super) fn of(options: &Options) -> Self {
        let accounts = [&options.operator].into_iter().chain(&options.operator_before).chain(&options.replication);
        Self(accounts.cloned().collect())
    }

    /// User and password of each account, including those of `channels`.
    fn accounts<'a>(&'a self, channels: &'a [Definition]) -> impl Iterator<Item = (&'a str, &'a str)> {
        let stored =
            channels.iter().filter_map(|channel| Some((channel.user.as_str(), channel.password()?.expose_secret())));
        self.0.iter().map(Account::credentials).chain(stored)
    }

    fn reveals(&self, text: &str, channels: &[Definition]) -> bool {
        reveals(text, self.accounts(channels).map(|(_, password)| password))
    }

    /// Removes the known passwords from an error's message.
    pub(super) fn redact(&self, mut error: SessionError) -> SessionError {
        error.message = redact(&error.message, self.accounts(&[]).filter_map(unlike_user));
        error
    }

    /// Returns the result of a user-defined query, or an error if it contains a known or a `stored` password.
    pub(super) fn check(&self, value: Option<String>, stored: &[String]) -> Result<Option<String>, SessionError> {
        match value {
            Some(value) if self.reveals(&value, &[]) || reveals(&value, stored.iter().map(String::as_str)) => {
                Err(SessionError::new(FailureKind::Statement, WITHHELD))
            }
            value => Ok(value),
        }
    }

    /// Removes passwords from the query results and the replication errors of a probe. The queries run on another session, which
    /// does not know the passwords of `channels`.
    pub(super) fn scrub(&self, observed: &mut Observation, channels: &[Definition]) {
        let Facts { cluster_name, domain, promotion_rule, zone, region, environment, server_alias, errors, .. } =
            &mut observed.facts;
        let threads =
            observed.channels.iter_mut().flat_map(|it| it.receiver_error.iter_mut().chain(&mut it.applier_error));
        for message in threads.map(|error| &mut error.message).chain(errors.values_mut()) {
            *message = redact(message, self.accounts(channels).filter_map(unlike_user));
        }
        for (name, value) in [
            (Facts::CLUSTER_NAME, cluster_name),
            (Facts::DOMAIN, domain),
            (Facts::PROMOTION_RULE, promotion_rule),
            (Facts::ZONE, zone),
            (Facts::REGION, region),
            ("queries.environment", environment),
            ("queries.serverAlias", server_alias),
        ] {
            if value.take_if(|value| self.reveals(value, channels)).is_some() {
                errors.insert(name.to_owned(), WITHHELD.to_owned());
            }
        }
    }
}

/// Refuses a user-defined query that can read a stored password. Checking the result is not enough, because a query can
/// encode it.
pub(super) fn check_query(query: &str) -> Result<(), SessionError> {
    let text = query.to_ascii_lowercase().replace("count(*)", "");
    let words = || text.split(|c: char| !(c.is_ascii_alphabetic() || c == '_'));
    let all_columns = text.contains('*') || words().any(|word| word == "table");
    let of_channel = text.contains("slave_master_info") && (all_columns || text.contains("user_password"));
    if of_channel || words().any(|word| word == "authentication_string") {
        let message = "the query was not run because it can read a password; select other columns by name";
        return Err(SessionError::new(FailureKind::Statement, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::{model::observation::ThreadError, testing::snapshot::Cluster};

    #[test]
    fn queries_that_can_read_a_stored_password_are_refused() {
        for query in [
            "SELECT User_password FROM mysql.slave_master_info",
            "select hex(`USER_PASSWORD`) from `mysql`.`slave_master_info`",
            "SELECT HEX(f) FROM (SELECT * FROM mysql.slave_master_info) AS t (a, b, c, d, e, f)",
            "WITH t (a, b) AS (TABLE mysql.slave_master_info) SELECT b FROM t",
            "SELECT /*!50700authentication_string*/ FROM mysql.user",
        ] {
            assert!(check_query(query).is_err(), "{query}");
        }
        for query in [
            "SELECT Host FROM mysql.slave_master_info",
            "SELECT IF(COUNT(*), 'replica', 'primary') FROM mysql.slave_master_info",
            "SELECT * FROM meta.cluster",
        ] {
            assert_eq!(check_query(query), Ok(()), "{query}");
        }
    }

    #[test]
    fn a_probe_holds_no_password() {
        let account = |user: &str, password: &str| Account { user: user.to_owned(), password: password.into() };
        let passwords = Passwords(vec![account("baton", "correct-horse"), account("repl", "repl")]);
        let mut observed = Cluster::primary_and_replicas(1).server("r1").observation.clone();
        let message = "'repl'@'%' failed: Duplicate entry 'correct-horse' for key 1".to_owned();
        observed.channels[0].applier_error = Some(ThreadError { code: 1062, message });
        observed.facts.server_alias = Some("repl".to_owned());
        observed.facts.environment = Some("replica-1".to_owned());
        passwords.scrub(&mut observed, &[]);
        let message = &observed.channels[0].applier_error.as_ref().unwrap().message;
        assert_eq!(message, "'repl'@'%' failed: Duplicate entry '[redacted]' for key 1");
        assert_eq!((observed.facts.server_alias, observed.facts.environment.as_deref()), (None, Some("replica-1")));
        assert_eq!(observed.facts.errors["queries.serverAlias"], WITHHELD);
    }
}
