//! Types that describe orchestrator and MHA settings, grouped by their Baton equivalent. The tables in
//! `docs/import-settings.md` are generated from these groups.

use serde_json::Value;

use super::{
    pattern::{PATTERN_LEN_MAX, compile, is_valid},
    shortened,
};

/// Maximum number of entries in a list or map setting.
const ENTRIES_MAX: usize = 10_000;

/// Type of a setting's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Text,
    /// `true` or `false`.
    Flag,
    /// A non-negative integer.
    Number,
    /// Any number.
    Decimal,
    /// A list of strings.
    Texts,
    /// A regular expression, which may be empty.
    Pattern,
    /// A list of regular expressions.
    Patterns,
    /// A list of cluster filters. See [`super::orchestrator::filters`].
    Filters,
    /// A map from regular expressions to strings.
    Aliases,
    /// Any value. The setting is ignored.
    Any,
}

/// The Baton equivalent of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Becomes {
    /// A field of the `MysqlCluster` spec: its path and a remark.
    Field(&'static str, &'static str),
    /// A key of the Secret with the account.
    Secret(&'static str),
    /// A feature that the user must configure manually.
    Place(&'static str),
    /// No equivalent, for the given reason.
    Nothing(&'static str),
}

/// Settings that have the same Baton equivalent.
#[derive(Debug, Clone, Copy)]
pub struct Group {
    /// The Baton equivalent.
    pub becomes: Becomes,
    /// Name and value type of each setting.
    pub settings: &'static [(&'static str, Kind)],
}

/// Shorthand constructor for the settings tables.
pub(super) const fn group(becomes: Becomes, settings: &'static [(&'static str, Kind)]) -> Group {
    Group { becomes, settings }
}

impl Kind {
    /// Returns the reason why `value` is invalid for a setting of this kind, or `None` if it is valid.
    pub fn problem(self, value: &Value) -> Option<String> {
        let texts = || value.as_array().map(|items| items.iter().map(Value::as_str).collect::<Option<Vec<_>>>());
        let wrong = |wanted: &str| Some(format!("is not {wanted}"));
        let bad = |texts: &[&str]| texts.iter().find_map(|text| bad_entry(text));
        let entries = value.as_array().map(Vec::len).or_else(|| value.as_object().map(serde_json::Map::len));
        match self {
            _ if entries > Some(ENTRIES_MAX) => Some(format!("has more entries than the limit of {ENTRIES_MAX}")),
            Self::Text if !value.is_string() => wrong("a string"),
            Self::Flag if !value.is_boolean() => wrong("true or false"),
            Self::Decimal if !value.is_number() => wrong("a number"),
            Self::Number if value.as_f64().is_some_and(|number| number < 0.0) => Some("is negative".to_owned()),
            Self::Number if !value.is_u64() => wrong("a whole number"),
            Self::Pattern => value.as_str().map_or_else(|| wrong("a string"), bad_pattern),
            Self::Texts | Self::Patterns | Self::Filters => match texts().flatten() {
                None => wrong("a list of strings"),
                Some(texts) if self == Self::Patterns => bad(&texts),
                Some(texts) if self == Self::Filters => bad(&texts.into_iter().filter_map(pattern).collect::<Vec<_>>()),
                Some(_) => None,
            },
            Self::Aliases => match value.as_object() {
                Some(map) if map.values().all(Value::is_string) => map.keys().find_map(|key| bad_entry(key)),
                _ => wrong("an object with string values"),
            },
            _ => None,
        }
    }
}

/// Returns the regular expression in a cluster filter, if the filter has one.
fn pattern(filter: &str) -> Option<&str> {
    match filter.strip_prefix("alias~=") {
        Some(pattern) => Some(pattern),
        None => Some(filter).filter(|filter| *filter != "*" && !filter.starts_with("alias=")),
    }
}

/// Checks one pattern of a list without compiling it. A list is compiled as a whole, under one limit.
fn bad_entry(text: &str) -> Option<String> {
    if text.len() <= PATTERN_LEN_MAX && is_valid(text) { None } else { bad_pattern(text) }
}

fn bad_pattern(text: &str) -> Option<String> {
    let problem = match (text.len() <= PATTERN_LEN_MAX).then(|| compile(text, false)) {
        None => format!("is longer than the limit of {PATTERN_LEN_MAX} bytes"),
        Some(Ok(_)) => return None,
        Some(Err(regex::Error::CompiledTooBig(limit))) => format!("exceeds the limit of {limit} bytes when compiled"),
        Some(Err(_)) => "is invalid".to_owned(),
    };
    Some(format!("has a regular expression that {problem}: {:?}", shortened(text)))
}

/// Finds a setting by name, ignoring case.
pub fn find(groups: &[Group], name: &str) -> Option<(&'static str, Kind)> {
    let mut all = groups.iter().flat_map(|group| group.settings);
    all.find(|(known, _)| known.eq_ignore_ascii_case(name)).copied()
}

/// Returns the known setting that is most similar to a misspelled `name`, if any is similar enough.
pub fn nearest(groups: &[Group], name: &str) -> Option<&'static str> {
    let lower = name.to_ascii_lowercase();
    let names = groups.iter().flat_map(|group| group.settings).map(|(known, _)| *known);
    // Names whose lengths differ by more than a quarter cannot be similar enough.
    let names = names.filter(|known| known.len().abs_diff(name.len()) * 4 <= known.len().max(name.len()));
    let likeness = |known: &str| strsim::normalized_damerau_levenshtein(&known.to_ascii_lowercase(), &lower);
    let best = names.map(|known| (likeness(known), known)).max_by(|one, other| one.0.total_cmp(&other.0));
    best.filter(|(likeness, _)| *likeness >= 0.75).map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Compiling each of a thousand such patterns took seconds.
    #[test]
    fn patterns_of_a_list_are_checked_without_being_compiled() {
        let large = r"\pL{200}1";
        assert!(Kind::Pattern.problem(&json!(large)).unwrap().contains("when compiled"));
        assert_eq!(Kind::Filters.problem(&json!([large])), None);
        assert!(Kind::Filters.problem(&json!([large, "("])).unwrap().contains("is invalid"));
    }
}
