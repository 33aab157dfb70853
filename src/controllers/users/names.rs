//! Checks the names of databases and tables.

use super::problem::Problem;

pub(super) use crate::sql_script::SYSTEM_SCHEMAS;

/// Checks whether `name` is one of [`SYSTEM_SCHEMAS`], in any case.
pub(super) fn is_system_schema(name: &str) -> bool {
    SYSTEM_SCHEMAS.iter().any(|schema| schema.eq_ignore_ascii_case(name))
}

/// Refuses a database or table name that MySQL cannot store, or that is ambiguous in a grant.
pub(super) fn check_name(field: &str, name: &str) -> Result<(), Problem> {
    if name.ends_with(' ') || name.chars().any(|c| c.is_control() || c == '\\' || c.len_utf16() > 1) {
        let message =
            format!("{field} {name:?} is invalid; remove backslashes, control characters, emoji and trailing spaces");
        return Err(Problem::stalled("InvalidSpec", message));
    }
    Ok(())
}
