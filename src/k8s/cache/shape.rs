//! Reads JSON without building the parts of the tree that the operator does not use.
//!
//! Every JSON object that is not empty takes about 700 bytes as a [`Value`], so `{"":0}` takes a hundred times its length.
//! A schema bounds the number of objects in most fields. The fields without a schema are cut off here, or kept as text.

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value};

/// Levels of nesting that are kept. No field that the operator reads is nearly as deep.
const DEPTH_MAX: usize = 64;

/// How much of a JSON value is kept.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Shape {
    /// The complete value.
    Whole,
    /// A string, number, boolean or null. An object or array is emptied.
    Scalar,
    /// The complete value, as a string of JSON.
    Text,
    /// An object, or an array of objects: the shapes of the named fields, and the shape of all other fields.
    Fields(&'static [(&'static str, Shape)], &'static Shape),
}

/// An object of which only the keys and scalar values are kept.
const FLAT: Shape = Shape::Fields(&[], &Shape::Scalar);
/// The owners of a spec's fields. Only the sections in which the operator stores defaults are kept with their fields.
const OWNED_SPEC: Shape =
    Shape::Fields(&[("f:detection", FLAT), ("f:durability", FLAT), ("f:failover", FLAT)], &Shape::Scalar);
/// The parts of `fieldsV1` that the operator reads. They are incomplete, so it must never write them back.
const OWNED_FIELDS: Shape = Shape::Fields(
    &[("f:spec", OWNED_SPEC), ("f:metadata", Shape::Fields(&[("f:annotations", FLAT)], &Shape::Scalar))],
    &Shape::Scalar,
);
const MANAGER: Shape = Shape::Fields(&[("fieldsV1", OWNED_FIELDS)], &Shape::Scalar);
/// The metadata of any object.
pub(super) const METADATA: Shape = Shape::Fields(&[("managedFields", MANAGER)], &Shape::Whole);
/// A spec. An object or array is no valid option in `instances.config`, and is reported as invalid when it is empty too.
pub(super) const SPEC: Shape =
    Shape::Fields(&[("instances", Shape::Fields(&[("config", FLAT)], &Shape::Whole))], &Shape::Whole);
/// An object of any kind.
pub(super) const OBJECT: Shape = Shape::Fields(&[("metadata", METADATA), ("spec", SPEC)], &Shape::Whole);
/// The spec of a `MysqlFleet`. Each field of its template is kept as text.
const FLEET_SPEC: Shape = Shape::Fields(&[("template", Shape::Fields(&[], &Shape::Text))], &Shape::Whole);
/// A `MysqlFleet`.
pub(super) const FLEET: Shape = Shape::Fields(&[("metadata", METADATA), ("spec", FLEET_SPEC)], &Shape::Whole);

impl Shape {
    /// Reads a value. Values nested deeper than [`DEPTH_MAX`] become null.
    pub(super) fn read<'de, D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        Reader { shape: self, levels: DEPTH_MAX }.deserialize(deserializer)
    }

    fn of_field(self, name: &str) -> Self {
        let Self::Fields(named, others) = self else { return self };
        named.iter().find(|(field, _)| *field == name).map_or(*others, |(_, shape)| *shape)
    }
}

/// Reads a value down to `levels` levels. The parser skips the rest without recursion.
#[derive(Clone, Copy)]
struct Reader {
    shape: Shape,
    levels: usize,
}

impl Reader {
    fn scalar(self, value: impl Into<Value>) -> Value {
        let value: Value = value.into();
        if matches!(self.shape, Shape::Text) { Value::String(value.to_string()) } else { value }
    }
}

/// Appends an item, which was read as [`Shape::Text`], to the text of an array or object.
fn append(text: &mut String, label: &str, item: &Value) {
    let comma = if text.len() > 1 { "," } else { "" };
    text.extend([comma, label, item.as_str().unwrap_or_default()]);
}

impl<'de> DeserializeSeed<'de> for Reader {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.levels.checked_sub(1) {
            Some(levels) => deserializer.deserialize_any(Self { levels, ..self }),
            None => IgnoredAny::deserialize(deserializer).map(|_| self.scalar(Value::Null)),
        }
    }
}

impl<'de> Visitor<'de> for Reader {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(self.scalar(Value::Null))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(self.scalar(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(self.scalar(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(self.scalar(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(self.scalar(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        Ok(self.scalar(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        match self.shape {
            Shape::Scalar => IgnoredAny.visit_seq(seq).map(|_| Value::Array(Vec::new())),
            Shape::Text => {
                let mut text = "[".to_owned();
                while let Some(item) = seq.next_element_seed(self)? {
                    append(&mut text, "", &item);
                }
                Ok(Value::String(text + "]"))
            }
            Shape::Whole | Shape::Fields(..) => {
                let mut items = Vec::new();
                while let Some(item) = seq.next_element_seed(self)? {
                    items.push(item);
                }
                Ok(Value::Array(items))
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        match self.shape {
            Shape::Scalar => IgnoredAny.visit_map(map).map(|_| Value::Object(Map::new())),
            Shape::Text => {
                let mut text = "{".to_owned();
                while let Some(name) = map.next_key::<String>()? {
                    append(&mut text, &format!("{}:", Value::String(name)), &map.next_value_seed(self)?);
                }
                Ok(Value::String(text + "}"))
            }
            Shape::Whole | Shape::Fields(..) => {
                let mut fields = Map::new();
                while let Some(name) = map.next_key::<String>()? {
                    let shape = self.shape.of_field(&name);
                    fields.insert(name, map.next_value_seed(Self { shape, ..self })?);
                }
                Ok(Value::Object(fields))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_is_the_json_of_the_value() {
        let value = json!({ "a\"": [1, -2, 0.5, null, true, "x\n", [], {}, [[{ "": {} }], 3]], "b": { "c": "d" } });
        assert_eq!(Shape::Text.read(&value).unwrap(), json!(value.to_string()));
    }
}
