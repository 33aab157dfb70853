//! Kubernetes resource quantities, such as `20Gi` or `500m`.

use std::{borrow::Cow, fmt};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize};

/// The API server quotes the pattern as its error message, and CEL cannot give a better one, because it cannot read a value
/// that may be a fraction. The first alternative is that message: no text matches words that are followed by `^`.
const PATTERN: &str = concat!(
    "a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a space^",
    r"|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$",
    r"|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$",
);
const SUFFIXES: [(&str, f64); 12] = [
    ("", 1.0),
    ("m", 1e-3),
    ("k", 1e3),
    ("M", 1e6),
    ("G", 1e9),
    ("T", 1e12),
    ("P", 1e15),
    ("Ki", 1024.0),
    ("Mi", 1_048_576.0),
    ("Gi", 1_073_741_824.0),
    ("Ti", 1_099_511_627_776.0),
    ("Pi", 1_125_899_906_842_624.0),
];

/// An amount of storage, memory or CPU, written as a string or a number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Quantity(pub String);

impl Quantity {
    /// Returns the amount in bytes or cores, rounded up, or `None` if the text is not a quantity.
    pub fn amount(&self) -> Option<u64> {
        let (number, suffix) = self.0.split_at(self.0.trim_end_matches(char::is_alphabetic).len());
        let factor = SUFFIXES.iter().find(|(name, _)| *name == suffix)?.1;
        let number = number.parse::<f64>().ok().filter(|number| *number >= 0.0)?;
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
        Some((number * factor).ceil() as u64)
    }

    /// Writes a number of bytes with the largest binary suffix that represents it exactly.
    pub fn of_bytes(bytes: u64) -> Self {
        let suffixes = [(40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")];
        let exact = suffixes.into_iter().find(|(bits, _)| bytes > 0 && bytes.trailing_zeros() >= *bits);
        Self(exact.map_or_else(|| bytes.to_string(), |(bits, suffix)| format!("{}{suffix}", bytes >> bits)))
    }
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match serde_json::Value::deserialize(deserializer)? {
            serde_json::Value::String(text) => Ok(Self(text)),
            serde_json::Value::Number(number) => Ok(Self(number.to_string())),
            _ => Err(serde::de::Error::custom("expected a quantity, such as 20Gi")),
        }
    }
}

impl JsonSchema for Quantity {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Quantity".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "x-kubernetes-int-or-string": true, "pattern": PATTERN })
    }
}

/// Returns the schema of `requests` and `limits`. Unlike a size, their values can be fractions, such as `cpu: 0.5`.
pub(crate) fn resources_schema(_: &mut SchemaGenerator) -> Schema {
    // A schema cannot list several types. No number and no string meets these limits, and they ignore all other values.
    let neither_number_nor_string = json_schema!({ "minimum": 1, "maximum": 0, "minLength": 1, "maxLength": 0 });
    json_schema!({
        "type": "object",
        "maxProperties": 16,
        "additionalProperties": {
            "x-kubernetes-preserve-unknown-fields": true,
            "pattern": PATTERN,
            "not": neither_number_nor_string,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_follow_the_kubernetes_suffixes() {
        let amount = |text: &str| Quantity(text.to_owned()).amount();
        assert_eq!(["1.5Gi", "2G", "1500m", "7"].map(amount), [Some(3 << 29), Some(2_000_000_000), Some(2), Some(7)]);
        assert_eq!(["", "Gi", "1GB", "-1"].map(amount), [None; 4]);
    }

    /// The status repeats a quantity as text, so that text must match the pattern too.
    #[test]
    fn numbers_become_text_that_the_schema_accepts() {
        let pattern = regex::Regex::new(PATTERN).unwrap();
        for (json, amount) in
            [("0.5", 1), ("0.3333333333333333", 1), ("1e-7", 1), (r#"".5""#, 1), (r#""129e6""#, 129_000_000)]
        {
            let quantity: Quantity = serde_json::from_str(json).unwrap();
            assert!(pattern.is_match(&quantity.0), "{quantity}");
            assert_eq!(quantity.amount(), Some(amount), "{quantity}");
        }
        assert!(!pattern.is_match("20GB") && !pattern.is_match(PATTERN));
    }

    #[test]
    fn bytes_are_written_exactly() {
        let texts = [20 << 30, 1280 << 20, 1000, 0].map(|bytes| Quantity::of_bytes(bytes).0);
        assert_eq!(texts, ["20Gi", "1280Mi", "1000", "0"]);
    }
}
