//! Parses a configuration file by orchestrator's rules: names are case-insensitive, the last of two values wins, and
//! `null` counts as absent.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    json::{Entries, parse},
    settings,
};
use crate::{
    Refused,
    settings::{Kind, find},
};

/// Maximum number of settings in a file. orchestrator has about 250.
const SETTINGS_MAX: usize = 2000;

/// The settings of one file.
#[derive(Debug, Clone, Default)]
pub struct File {
    settings: BTreeMap<&'static str, Value>,
    /// Names that orchestrator does not know, in the order of the file.
    pub unknown: Vec<String>,
    /// Warnings about parts of the file that have no effect.
    pub(super) warnings: Vec<String>,
}

impl File {
    /// Parses a configuration file.
    ///
    /// # Errors
    /// [`Refused`] if the text is not JSON, exceeds a limit, or has a setting with an invalid value.
    pub fn read(text: &str) -> Result<Self, Refused> {
        let (Entries(entries), warning) = parse(text)?;
        if entries.len() > SETTINGS_MAX {
            return Err(format!("the file has {} settings; the limit is {SETTINGS_MAX}", entries.len()).into());
        }
        let groups = settings::all();
        let (mut file, mut problems) = (Self { warnings: Vec::from_iter(warning), ..Self::default() }, Vec::new());
        for (name, value) in entries {
            match find(&groups, &name) {
                None => file.unknown.push(name),
                Some(_) if value.is_null() => {}
                Some((known, kind)) => {
                    problems.extend(problem(known, kind, &value));
                    if file.settings.get(known).is_some_and(|earlier| *earlier != value) {
                        file.warnings.push(format!("{known} is set twice; the last value is used, as in orchestrator"));
                    }
                    file.settings.insert(known, value);
                }
            }
        }
        if problems.is_empty() { Ok(file) } else { Err(Refused(problems).bounded()) }
    }

    /// Returns the names of the settings in the file.
    pub fn given(&self) -> BTreeSet<&'static str> {
        self.settings.keys().copied().collect()
    }

    /// Returns the names of the settings whose value is an empty string, list or object.
    pub fn empty(&self) -> impl Iterator<Item = &'static str> {
        let empty = |value: &Value| *value == json!("") || *value == json!([]) || *value == json!({});
        self.settings.iter().filter(move |(_, value)| empty(value)).map(|(name, _)| *name)
    }

    /// Returns the value of a setting, if the file has it.
    pub fn value(&self, name: &str) -> Option<&Value> {
        self.settings.get(name)
    }

    /// Returns a string setting, unless it is missing or empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.value(name).and_then(Value::as_str).filter(|text| !text.is_empty())
    }

    /// Checks whether a setting is `true`.
    pub fn flag(&self, name: &str) -> bool {
        self.value(name) == Some(&Value::Bool(true))
    }

    /// Returns a non-negative integer setting.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.value(name).and_then(Value::as_u64)
    }

    /// Returns a setting that is a list of strings. The list is empty if the setting is missing.
    pub fn texts(&self, name: &str) -> Vec<String> {
        let items = self.value(name).and_then(Value::as_array);
        items.into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    }
}

fn problem(name: &str, kind: Kind, value: &Value) -> Option<String> {
    kind.problem(value).map(|problem| format!("{name} {problem}"))
}
