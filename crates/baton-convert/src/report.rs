//! The import report, which explains to the user how each setting was handled.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use baton_core::report::printable;
use serde_json::Value;

use super::{
    bounded,
    settings::{Becomes, Group, nearest},
    shortened,
};

/// Maximum displayed length of a value, in characters.
const VALUE_LEN_MAX: usize = 80;
/// Maximum number of clusters listed for each value when the clusters differ.
const NAMED_MAX: usize = 4;

/// Report entry for one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Name of the setting.
    pub name: String,
    /// Description of how the setting was handled.
    pub text: String,
    /// Additional notes.
    pub notes: Vec<String>,
}

/// Report on how each setting of a file was handled.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// Settings that were carried over to the manifests.
    pub taken: Vec<Line>,
    /// Settings that have a Baton equivalent which the user must configure manually.
    pub placed: Vec<Line>,
    /// Settings that Baton does not need.
    pub dropped: Vec<Line>,
    /// Settings that orchestrator or MHA does not recognize.
    pub unknown: Vec<Line>,
    /// Settings that are absent from the file and whose default differs from Baton's behavior.
    pub different: Vec<Line>,
    /// Steps to take before and after applying the manifests.
    pub next: Vec<String>,
}

/// Report data that is collected during the conversion.
#[derive(Debug, Default)]
pub(super) struct ReportBuilder {
    values: BTreeMap<&'static str, String>,
    notes: BTreeMap<&'static str, Vec<String>>,
    /// Set of all notes, for detecting duplicates.
    noted: BTreeSet<(&'static str, String)>,
    /// Steps that the user must take before and after applying the manifests. See [`Report::next`].
    pub(super) next: Vec<String>,
    /// Settings that restrict failovers and were not carried over. Any of them keeps automatic failover off.
    lost: BTreeSet<&'static str>,
}

impl ReportBuilder {
    /// Sets the report text of a setting, in place of the value of its spec field.
    pub(super) fn value(&mut self, setting: &'static str, text: impl Into<String>) {
        self.values.insert(setting, text.into());
    }

    /// Adds a note to a setting, unless the setting already has that note.
    pub(super) fn note(&mut self, setting: &'static str, text: impl Into<String>) {
        let text = text.into();
        if self.noted.insert((setting, text.clone())) {
            self.notes.entry(setting).or_default().push(text);
        }
    }

    /// Records that a setting which can refuse a failover or exclude a server was not carried over in full.
    pub(super) fn lose_safeguard(&mut self, setting: &'static str) {
        self.lost.insert(setting);
    }

    /// Checks whether `--automatic` was requested and can be granted. If it was requested but cannot be granted, adds
    /// the reason to the report.
    pub(super) fn grant_automatic(&mut self, requested: bool) -> bool {
        if requested && !self.lost.is_empty() {
            let settings = self.lost.iter().copied().collect::<Vec<_>>().join(", ");
            self.next.push(format!(
                "failover.mode is DetectOnly despite --automatic, because {settings} can restrict a failover and \
                 could not be imported in working form; fix that, then import again or set failover.mode to Automatic"
            ));
        }
        requested && self.lost.is_empty()
    }

    /// Adds an instruction to the report: the Secret `secret` must contain the replication account.
    pub(super) fn ask_for_replication_account(&mut self, secret: &str) {
        self.next.push(format!(
            "make sure that Secret {secret} has replication-username and replication-password, which the old primary \
             needs to rejoin after a switchover or failover; see docs/mysql.md for a grant that works instead"
        ));
    }
}

/// Input for building a report.
#[derive(Debug)]
pub(super) struct ReportInput<'a> {
    /// All known settings.
    pub(super) groups: &'a [Group],
    /// Known settings that the file contains.
    pub(super) given: BTreeSet<&'static str>,
    /// Unknown setting names in the file.
    pub(super) unknown: &'a [String],
    /// Differences in default behavior. Each is reported if the file has none of the listed settings.
    pub(super) different: &'a [(&'static [&'static str], &'static str)],
    /// The spec of each cluster, by name.
    pub(super) specs: &'a [(String, Value)],
}

impl Report {
    pub(super) fn new(input: &ReportInput<'_>, mut builder: ReportBuilder) -> Self {
        let mut report = Self { next: std::mem::take(&mut builder.next), ..Self::default() };
        for group in input.groups {
            for (name, _) in group.settings.iter().filter(|(name, _)| input.given.contains(name)) {
                let value = builder.values.remove(name);
                let (lines, text) = match group.becomes {
                    Becomes::Field(path, _) => {
                        let value = value.unwrap_or_else(|| value_of(input.specs, path));
                        (&mut report.taken, format!("spec.{path}: {value}"))
                    }
                    Becomes::Secret(key) => {
                        (&mut report.taken, format!("Secret key {key}: {}", value.unwrap_or_default()))
                    }
                    Becomes::Place(place) => (&mut report.placed, place.replace('`', "")),
                    Becomes::Nothing(reason) => (&mut report.dropped, reason.replace('`', "")),
                };
                let notes = bounded(builder.notes.remove(name).unwrap_or_default());
                lines.push(Line { name: (*name).to_owned(), text, notes });
            }
        }
        report.unknown = input.unknown.iter().map(|name| unknown(input.groups, name)).collect();
        let absent = input.different.iter().filter(|(names, _)| !names.iter().any(|name| input.given.contains(name)));
        let line = |(names, text): &(&[&str], &str)| Line {
            name: names.first().copied().unwrap_or_default().to_owned(),
            text: (*text).to_owned(),
            notes: Vec::new(),
        };
        report.different = absent.map(line).collect();
        report
    }
}

fn unknown(groups: &[Group], name: &str) -> Line {
    let text = nearest(groups, name).map_or_else(
        || "unknown setting, which orchestrator ignored".to_owned(),
        |suggestion| format!("unknown setting, which orchestrator ignored; did you mean {suggestion}?"),
    );
    Line { name: shortened(name).escape_debug().to_string(), text, notes: Vec::new() }
}

/// Formats the value at `path` in all specs. If the values differ, lists the clusters that have each one.
fn value_of(specs: &[(String, Value)], path: &str) -> String {
    let pointer = format!("/{}", path.replace('.', "/"));
    let mut values: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, spec) in specs {
        values.entry(spec.pointer(&pointer).map_or_else(|| "not set".to_owned(), format_value)).or_default().push(name);
    }
    let mut values = Vec::from_iter(values);
    values.sort_by_key(|(_, names)| names.first().copied());
    if let [(value, _)] = values.as_slice() {
        return value.clone();
    }
    let of = |(value, names): &(String, Vec<&str>)| {
        let named = names.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
        let more = names.len().saturating_sub(NAMED_MAX);
        if more == 0 { format!("{value} ({named})") } else { format!("{value} ({named} and {more} more)") }
    };
    bounded(values.iter().map(of).collect()).join(", ")
}

/// Formats a value on one line, truncated if it is long.
fn format_value(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(VALUE_LEN_MAX) {
        Some((end, _)) => format!("{}...", line.get(..end).unwrap_or_default()),
        None => line,
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sections = [
            ("Imported settings", &self.taken),
            ("Settings to configure manually", &self.placed),
            ("Settings that Baton does not need", &self.dropped),
            ("Unknown settings", &self.unknown),
            ("Defaults that differ in Baton", &self.different),
        ];
        let lines = sections.iter().flat_map(|(_, lines)| lines.iter());
        let width = lines.map(|line| line.name.len()).max().unwrap_or_default();
        for (title, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
            writeln!(f, "{title} ({})", lines.len())?;
            for line in *lines {
                writeln!(f, "  {:width$}  {}", line.name, printable::line(&line.text))?;
                line.notes.iter().try_for_each(|note| writeln!(f, "  {:width$}  - {}", "", printable::line(note)))?;
            }
            writeln!(f)?;
        }
        writeln!(f, "Next steps")?;
        self.next
            .iter()
            .enumerate()
            .try_for_each(|(index, step)| writeln!(f, "  {}. {}", index + 1, printable::line(step)))
    }
}
