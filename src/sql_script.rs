//! Adapts SQL scripts and dumps to an instance while they stream to the `mysql` client. The plugin's commands `load` and
//! `sql` use it, and so does `spec.instances.initSql`.

mod rewrite;
mod rules;
mod script;
mod source;
#[cfg(test)]
mod tests;
mod tokens;

pub(crate) use self::{
    rewrite::{copy, is_dump},
    rules::{Kind, Rules},
    source::{Counted, decompress, peek},
};

/// Schemas that belong to MySQL or to Baton.
pub(crate) const SYSTEM_SCHEMAS: [&str; 5] = ["mysql", "sys", "information_schema", "performance_schema", "baton"];
/// Options of the client. In binary mode it passes every byte on, and runs no command of its own such as `system`.
pub(crate) const CLIENT: [&str; 4] = ["--binary-mode", "--comments", "--max-allowed-packet=1G", UTF8];
/// Option without which the client takes its character set from the container's locale, which is usually latin1.
pub(crate) const UTF8: &str = "--default-character-set=utf8mb4";
/// Option of a client that runs a script. With a global `autocommit=0`, its last rows would be rolled back silently.
pub(crate) const SCRIPT_SESSION: &str = "--init-command=SET autocommit = 1";
/// The same for a dump, whose strings have backslash escapes whatever the server's `sql_mode`.
pub(crate) const DUMP_SESSION: &str =
    "--init-command=SET autocommit = 1, sql_mode = REPLACE(@@sql_mode, 'NO_BACKSLASH_ESCAPES', '')";
