//! Checks the names of databases and tables.

use super::problem::Problem;

pub(super) use baton_script::SYSTEM_SCHEMAS;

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_mysql_cannot_store_or_that_are_ambiguous_in_a_grant_are_refused() {
        for name in ["shop ", "a\\_b", "a\nb", "shop\u{1f600}"] {
            assert_eq!(check_name("spec.name", name).unwrap_err().reason, "InvalidSpec", "{name:?}");
        }
        for name in ["my shop", "my-shop_1", "a`b", "caf\u{e9}", "\u{5546}\u{5e97}"] {
            assert_eq!(check_name("spec.name", name), Ok(()), "{name:?}");
        }
    }
}
