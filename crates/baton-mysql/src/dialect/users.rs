//! Statements for the accounts and databases that `MysqlUser` and `MysqlDatabase` objects manage.

pub mod account;
pub mod database;
pub mod grants;

use secrecy::SecretString;

/// A statement that changes the primary.
#[derive(Debug, Clone)]
pub struct Statement {
    /// The text, which may contain a password.
    pub text: SecretString,
    /// The text without the password, for logs and messages.
    pub label: String,
    /// The privileges that Baton's account needs for it.
    pub needs: Needs,
}

impl Statement {
    /// Creates a statement that contains no password.
    pub fn new(text: String, needs: Needs) -> Self {
        Self { text: text.clone().into(), label: text, needs }
    }
}

/// Privileges that Baton's account needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Needs {
    /// Privileges and their level, such as `CREATE USER ON *.*`.
    Use(String),
    /// Privileges and their level that are needed `WITH GRANT OPTION`.
    Grant(String),
}

impl Needs {
    /// Returns the `GRANT` statement that gives these privileges to `account`.
    pub fn grant_to(&self, account: &str) -> String {
        match self {
            Self::Use(privileges) => format!("GRANT {privileges} TO {account}"),
            Self::Grant(privileges) => format!("GRANT {privileges} TO {account} WITH GRANT OPTION"),
        }
    }
}

/// Selects the session's account, `lower_case_table_names` and `read_only`.
pub const SESSION: &str = "SELECT CURRENT_USER(), @@lower_case_table_names, @@global.read_only + 0";
/// Selects the name and the value of `partial_revokes`, if the server has it.
pub const PARTIAL_REVOKES: &str = "SHOW GLOBAL VARIABLES LIKE 'partial_revokes'";
/// Selects the name and the value of `mandatory_roles`, if the server has it.
pub const MANDATORY_ROLES: &str = "SHOW GLOBAL VARIABLES LIKE 'mandatory_roles'";
/// Keeps `GRANT` from creating an account without a password on MySQL 5.7, if the account was dropped meanwhile.
pub const NO_AUTO_CREATE_USER: &str = "SET SESSION sql_mode = CONCAT(@@session.sql_mode, ',NO_AUTO_CREATE_USER')";
