//! Parses the JSON of an orchestrator file, allowing comments and trailing text after the object.

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::Value;

use crate::{Refused, text::normalized};

/// The members of a JSON object in order, duplicates included.
pub(super) struct Entries(pub(super) Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Ordered;
        impl<'de> Visitor<'de> for Ordered {
            type Value = Entries;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object with settings")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Entries, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    entries.push(entry);
                }
                Ok(Entries(entries))
            }
        }
        deserializer.deserialize_map(Ordered)
    }
}

/// Returns the first JSON object in `text`, and a warning if anything other than comments follows it. orchestrator also
/// ignores such text.
pub(super) fn parse(text: &str) -> Result<(Entries, Option<String>), Refused> {
    let text = without_comments(&normalized(text)?);
    let mut stream = serde_json::Deserializer::from_str(&text).into_iter::<Entries>();
    let entries = stream.next().ok_or_else(|| "the file is empty: expected a JSON object".to_owned())?;
    let entries = entries.map_err(|error| format!("failed to parse the file as JSON: {error}"))?;
    let rest = text.get(stream.byte_offset()..).unwrap_or_default().trim_start();
    let warning = (!rest.is_empty()).then(|| {
        let line = text.matches('\n').count() - rest.matches('\n').count() + 1;
        format!("line {line}: the text after the closing brace is ignored, as in orchestrator")
    });
    Ok((entries, warning))
}

/// Replaces `#`, `//` and `/* */` comments and non-ASCII white space outside strings with spaces. Line numbers are
/// preserved.
fn without_comments(text: &str) -> String {
    let (mut result, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(first) = rest.chars().next() {
        let (len, blank) = if first == '#' || rest.starts_with("//") {
            (rest.find('\n'), true)
        } else if let Some(inner) = rest.strip_prefix("/*") {
            (inner.find("*/").map(|at| at + 4), true)
        } else if let Some(inner) = rest.strip_prefix('"') {
            let mut escaped = false;
            let closes = |byte: u8| {
                let closes = byte == b'"' && !escaped;
                escaped = byte == b'\\' && !escaped;
                closes
            };
            (inner.bytes().position(closes).map(|at| at + 2), false)
        } else {
            (Some(first.len_utf8()), first.is_whitespace())
        };
        let (part, after) = len.and_then(|len| rest.split_at_checked(len)).unwrap_or((rest, ""));
        result.extend(part.chars().map(|c| if blank && c != '\n' { ' ' } else { c }));
        rest = after;
    }
    result
}
