//! Converts the YAML values of `spec.instances.config` to the text of MySQL options.

use serde_json::Value;

use crate::core::instances::cause::{Cause, Problem};

/// 2^63. Kubernetes stores an integer from here on as a float, which is exact only to a multiple of 2,048.
const FLOAT_FROM: f64 = 9_223_372_036_854_775_808.0;
/// 2^64, the float that 18446744073709551615 becomes. That is the maximum of many options.
const U64_MAX: f64 = 18_446_744_073_709_551_616.0;

/// Returns the text of an option, or `None` if it has no value. YAML reads `ON` and `OFF` as booleans.
pub(super) fn text(name: &str, value: &Value) -> Result<Option<String>, Problem> {
    let invalid = |why: &str| Problem::new(Cause::InvalidConfig, format!("spec.instances.config.{name} {why}"));
    Ok(Some(match (value, value.as_f64()) {
        (Value::Null, _) => return Ok(None),
        (Value::String(text), _) => text.clone(),
        (Value::Bool(on), _) => if *on { "ON" } else { "OFF" }.to_owned(),
        (_, Some(float)) if float > U64_MAX => return Err(invalid("is larger than 18446744073709551615")),
        (_, Some(float)) if float >= U64_MAX => u64::MAX.to_string(),
        // The JSON of a float has only the digits that identify it, followed by zeros.
        (_, Some(float)) if float >= FLOAT_FROM && !value.is_i64() => format!("{float:.0}"),
        (Value::Number(number), _) => number.to_string(),
        _ => return Err(invalid("must be a string, a number or a boolean; write a list as one string with commas")),
    }))
}

/// Checks whether a value may differ from the integer that its author wrote.
pub(super) fn may_be_rounded(value: &Value) -> bool {
    !value.is_i64() && value.as_f64().is_some_and(|float| (FLOAT_FROM..U64_MAX).contains(&float))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_integers_survive_being_stored_as_floats() {
        // In the first two rows, `stored` is what the API server returns for `written`.
        for (stored, written) in [
            ("18446744073709552000", "18446744073709551615"),
            ("18446744073709548000", "18446744073709547520"),
            ("9223372036854775807", "9223372036854775807"),
            ("0.5", "0.5"),
        ] {
            assert_eq!(text("a", &serde_json::from_str(stored).unwrap()), Ok(Some(written.to_owned())));
        }
        assert_eq!(text("a", &Value::from(1e20)).unwrap_err().cause, Cause::InvalidConfig);
    }
}
