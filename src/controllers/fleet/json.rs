//! Walks JSON text without building a tree, which would take over a hundred times the memory of the text.

use std::fmt;

use serde::{
    Deserializer,
    de::{Error, MapAccess, SeqAccess, Visitor},
};
use serde_json::value::RawValue;

/// The type of a JSON value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Object,
    Array,
    Scalar,
}

pub(super) fn kind(value: &RawValue) -> Kind {
    match value.get().as_bytes().first() {
        Some(b'{') => Kind::Object,
        Some(b'[') => Kind::Array,
        _ => Kind::Scalar,
    }
}

/// Returns a string, number or boolean as text, and `None` for anything else.
pub(super) fn text(value: &RawValue) -> Result<Option<String>, String> {
    match value.get() {
        "null" => Ok(None),
        quoted if quoted.starts_with('"') => serde_json::from_str(quoted).map_err(|error| invalid(&error)),
        plain => Ok((kind(value) == Kind::Scalar).then(|| plain.to_owned())),
    }
}

/// Calls `each` with every key and value of an object, or every index and item of an array, until it fails.
pub(super) fn entries<'a>(
    value: &'a RawValue,
    each: impl FnMut(&str, &'a RawValue) -> Result<(), String>,
) -> Result<(), String> {
    if kind(value) == Kind::Scalar {
        return Ok(());
    }
    let mut failure = None;
    let walked = serde_json::Deserializer::from_str(value.get()).deserialize_any(Walk { each, failure: &mut failure });
    walked.map_err(|error| failure.unwrap_or_else(|| invalid(&error)))
}

fn invalid(error: &serde_json::Error) -> String {
    format!("the response has an invalid JSON string: {error}")
}

struct Walk<'w, F> {
    each: F,
    /// The error that the `each` callback returned. It is kept apart because serde would append a position that is
    /// relative to this value.
    failure: &'w mut Option<String>,
}

impl<F> Walk<'_, F> {
    fn stop<E: Error>(&mut self, why: String) -> E {
        *self.failure = Some(why);
        E::custom("stopped")
    }
}

impl<'a, F: FnMut(&str, &'a RawValue) -> Result<(), String>> Visitor<'a> for Walk<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((key, value)) = map.next_entry::<String, &'a RawValue>()? {
            if let Err(why) = (self.each)(&key, value) {
                return Err(self.stop(why));
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut items: A) -> Result<(), A::Error> {
        let mut index = 0_usize;
        while let Some(item) = items.next_element::<&'a RawValue>()? {
            if let Err(why) = (self.each)(&index.to_string(), item) {
                return Err(self.stop(why));
            }
            index += 1;
        }
        Ok(())
    }
}
