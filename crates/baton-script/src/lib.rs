//! Adapts SQL scripts and dumps to an instance while they stream to the `mysql` client. `kubectl baton load`,
//! `kubectl baton sql` and `spec.instances.initSql` use it. Backups and live imports share its lexer, [`Tokens`].

mod rewrite;
mod rules;
mod script;
mod source;
#[cfg(test)]
mod tests;
mod tokens;

pub use self::{
    rewrite::{copy, is_dump},
    rules::{Kind, Rules},
    source::{Counted, decompress, peek},
    tokens::{Token, Tokens, find_unquoted},
};

/// Schemas that belong to MySQL or to Baton.
pub const SYSTEM_SCHEMAS: [&str; 5] = ["mysql", "sys", "information_schema", "performance_schema", "baton"];
/// Options of the `mysql` client. With `--binary-mode` it passes every byte on, and runs no client command such as
/// `system`.
pub const CLIENT: [&str; 4] = ["--binary-mode", "--comments", "--max-allowed-packet=1G", UTF8];
/// Option without which the client takes its character set from the container's locale, which is usually latin1.
pub const UTF8: &str = "--default-character-set=utf8mb4";
/// Client option for a script. Without it, a global `autocommit=0` would silently roll back the script's last rows.
pub const SCRIPT_SESSION: &str = "--init-command=SET autocommit = 1";
/// Client option for a dump. It also enables backslash escapes, which a dump uses whatever the server's `sql_mode`.
pub const DUMP_SESSION: &str =
    "--init-command=SET autocommit = 1, sql_mode = REPLACE(@@sql_mode, 'NO_BACKSLASH_ESCAPES', '')";
