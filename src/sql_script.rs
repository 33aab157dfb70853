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
    source::{Counted, decompress},
};

/// Schemas that belong to MySQL or to Baton.
pub(crate) const SYSTEM_SCHEMAS: [&str; 5] = ["mysql", "sys", "information_schema", "performance_schema", "baton"];
/// Options of the client. In binary mode it passes every byte on, and runs no command of its own such as `system`.
pub(crate) const CLIENT: [&str; 4] =
    ["--binary-mode", "--comments", "--max-allowed-packet=1G", "--default-character-set=utf8mb4"];

/// Quotes a name as an SQL identifier.
pub(crate) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
