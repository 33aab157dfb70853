//! Statements that read and set global variables.

use crate::dialect::{identifier, quote};

/// Lists the name and the value of every variable.
pub const ALL: &str = "SHOW GLOBAL VARIABLES";
/// Lists the warnings of the last statement, with the error number in the second column.
pub const WARNINGS: &str = "SHOW WARNINGS";
/// Selects 1 if a keyring plugin or a keyring component is active.
pub const HAS_KEYRING: &str = "SELECT EXISTS (SELECT 1 FROM information_schema.PLUGINS \
    WHERE PLUGIN_TYPE = 'KEYRING' AND PLUGIN_STATUS = 'ACTIVE') OR EXISTS (SELECT 1 \
    FROM performance_schema.keyring_component_status WHERE STATUS_KEY = 'Component_status' AND STATUS_VALUE = 'Active')";

/// Builds the query for the name and the value of a variable. It returns no row if the server lacks the variable.
pub fn show(name: &str) -> String {
    format!("SHOW GLOBAL VARIABLES LIKE {}", quote(name))
}

/// Builds the query for the values of global variables. The names are not quoted, so they must not come from a user.
pub fn select(names: &[&str]) -> String {
    format!("SELECT {}", Vec::from_iter(names.iter().map(|name| format!("@@global.{name}"))).join(", "))
}

/// Builds `SET GLOBAL`. `name` is not quoted, so it must not come from a user. `value` is an SQL expression.
pub fn set(name: &str, value: &str) -> String {
    format!("SET GLOBAL {name} = {value}")
}

/// A global variable whose name comes from a user, and is therefore quoted.
#[derive(Debug)]
pub struct Variable(String);

impl Variable {
    /// Quotes the name. A dot separates a component from its variable.
    pub fn new(name: &str) -> Self {
        Self(format!("@@GLOBAL.{}", Vec::from_iter(name.split('.').map(identifier)).join(".")))
    }

    /// Builds the query for the value.
    pub fn select(&self) -> String {
        format!("SELECT {}", self.0)
    }

    /// Builds the statement that sets the variable to the SQL expression `value`.
    pub fn set(&self, value: &str) -> String {
        format!("SET {} = {value}", self.0)
    }

    /// Builds the statement that saves the current value in a user variable.
    pub fn save(&self) -> String {
        format!("SET @baton_before = {}", self.0)
    }

    /// Builds the statement that sets the value which [`Self::save`] copied.
    pub fn restore(&self) -> String {
        self.set("@baton_before")
    }
}

/// Converts a value from the syntax of an option file to that of `SET`.
pub fn literal(name: &str, value: &str) -> String {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = value.strip_prefix('-').unwrap_or(value);
    if digits(unsigned) || unsigned.split_once('.').is_some_and(|(whole, fraction)| digits(whole) && digits(fraction)) {
        return value.to_owned();
    }
    match value.to_ascii_uppercase().as_str() {
        "TRUE" => quote("ON"),
        "FALSE" => quote("OFF"),
        // `SET` changes only the flags that it names, whereas a value in the option file starts from the defaults.
        upper if name == "optimizer_switch" && !upper.contains("DEFAULT") && !upper.is_empty() => {
            quote(&format!("default,{value}"))
        }
        upper => size(upper).map_or_else(|| quote(value), |bytes| bytes.to_string()),
    }
}

/// Parses a number with a suffix in upper case, such as `16M`.
pub fn size(text: &str) -> Option<u64> {
    let mut units = "KMGTPE".chars().zip(1..);
    let (number, power) = units.find_map(|(unit, power)| Some((text.strip_suffix(unit)?, power)))?;
    number.parse::<u64>().ok()?.checked_mul(1024_u64.pow(power))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_converted_to_the_syntax_of_set() {
        for (value, expected) in [
            ("500", "500"),
            ("-1", "-1"),
            ("0.5", "0.5"),
            ("16m", "16777216"),
            ("1G", "1073741824"),
            ("99E", "'99E'"),
            ("true", "'ON'"),
            ("TABLE", "'TABLE'"),
            ("1; SHUTDOWN'", "'1; SHUTDOWN'''"),
            ("", "''"),
        ] {
            assert_eq!(literal("option", value), expected);
        }
        assert_eq!(literal("optimizer_switch", "mrr=off"), "'default,mrr=off'");
    }

    #[test]
    fn name_of_a_variable_cannot_leave_its_quotes() {
        assert_eq!(Variable::new("a.b`c").set("1"), "SET @@GLOBAL.`a`.`b``c` = 1");
    }
}
