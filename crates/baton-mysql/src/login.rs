//! Tries a replication account on a server, before a failover depends on it.

use secrecy::ExposeSecret;

use super::{
    error::SessionError,
    options::{Account, Options},
    privileges,
    session::{ConnectionHints, Session},
};
use baton_core::model::{id::ServerAddr, observation::FailureKind, version::Version};

/// The result of one test login with a replication account.
#[derive(Debug, Clone)]
pub struct LoginTest {
    pub(crate) account: Account,
    pub(crate) from_secret: bool,
    /// The reason why the account cannot replicate from the server; `None` if it can.
    pub(crate) refusal: Option<String>,
}

/// Whether a replica of this version can store the password.
pub(crate) fn fits(account: &Account, version: Version) -> bool {
    account.password.expose_secret().len() <= version.source_password_len_max()
}

/// Logs in to a server of this version with `account`, and returns the reason why it cannot replicate from there, if any.
/// An error means that the attempt proved nothing.
pub(crate) async fn refusal(
    (addr, version): (&ServerAddr, Version),
    account: &Account,
    options: &Options,
    known: &ConnectionHints,
    budget_ms: u64,
) -> Result<Option<String>, SessionError> {
    if !fits(account, version) {
        return Ok(Some(format!(
            "the password is longer than the {} characters that a replication channel can store",
            version.source_password_len_max()
        )));
    }
    let options = Options { operator: account.clone(), operator_before: None, ..options.clone() };
    let mut session = match Box::pin(Session::connect(addr, &options, known, "baton/login-check", budget_ms)).await {
        // Omit the server's message. It includes the client address, which differs between operator replicas.
        Err(SessionError { kind: FailureKind::Credentials, code: Some(code), .. }) => {
            return Ok(Some(format!("the login fails with MySQL error {code}")));
        }
        connected => connected?,
    };
    let held = privileges::held(&mut session, budget_ms).await?;
    session.close().await;
    Ok((!privileges::holds(&held, "REPLICATION SLAVE"))
        .then(|| "the account lacks the REPLICATION SLAVE privilege".to_owned()))
}
