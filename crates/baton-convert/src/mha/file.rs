//! Parses an MHA file: sections of `name = value`, where `[server default]` applies to all servers.
//!
//! A file that works in MHA (Perl's `Config::Tiny`) has the same meaning here. Where MHA would fail or misread an
//! obvious intent, such as `no_master=false` or a `# comment` after a value, the parser follows the intent.

use std::collections::{BTreeMap, BTreeSet};

use super::{settings::GROUPS, value};
use crate::{
    PROBLEMS_MAX, Refused,
    clusters::SERVERS_MAX,
    settings::{find, nearest},
    shortened,
    text::normalized,
};

const DEFAULT: &str = "server default";

/// Values by setting. An empty value overrides the default.
type Values = BTreeMap<&'static str, String>;

/// One section of an MHA configuration file, such as `[server1]`.
#[derive(Debug, Default)]
pub(super) struct Section {
    /// The name between the brackets.
    pub(super) name: String,
    /// Line number of the section header.
    pub(super) line: usize,
    values: Values,
}

/// The settings of one cluster.
#[derive(Debug, Default)]
pub(super) struct File {
    /// Settings for all servers.
    pub(super) default: Values,
    /// The servers in the order of the file.
    pub(super) servers: Vec<Section>,
    /// Settings of sections for binary log servers.
    pub(super) others: BTreeSet<&'static str>,
    /// Warnings about lines that may not mean what their author intended.
    pub(super) warnings: Vec<String>,
}

impl Section {
    /// Returns the value that this section itself sets, unless it is empty.
    pub(super) fn own(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }
}

impl File {
    /// Parses a cluster's file and the optional global file.
    ///
    /// # Errors
    /// [`Refused`] with each line that cannot be parsed.
    pub(super) fn read(text: &str, global: Option<&str>) -> Result<Self, Refused> {
        let (mut file, mut parser) = (Self::default(), Parser { global: true, ..Parser::default() });
        for section in parser.sections(&normalized(global.unwrap_or_default())?) {
            if section.name == DEFAULT {
                file.default.extend(section.values);
            } else {
                let name = shortened(&section.name);
                parser.warn(
                    section.line,
                    &format!("[{name}] is ignored, as in MHA: the global file may only set [server default]"),
                );
            }
        }
        parser.global = false;
        for section in parser.sections(&normalized(text)?) {
            let name = section.name.to_ascii_lowercase();
            let is =
                |kind: &str| name.strip_prefix(kind).is_some_and(|rest| !rest.is_empty() && !rest.starts_with(' '));
            if name == DEFAULT {
                file.default.extend(section.values);
            } else if is("server") {
                file.servers.push(section);
            } else if is("binlog") {
                file.others.extend(section.values.keys());
            } else {
                let name = shortened(&section.name);
                let problem = format!("[{name}] is not an MHA section; use [server default], [server1] or [binlog1]");
                parser.refuse(section.line, &problem);
            }
        }
        let count = file.servers.len();
        if count == 0 {
            parser.problems.push("the file has no server: add a section such as [server1]".to_owned());
        } else if count > SERVERS_MAX {
            parser
                .problems
                .insert(0, format!("the file has {count} servers; the limit for a cluster is {SERVERS_MAX}"));
        }
        file.warnings = parser.warnings;
        if parser.problems.is_empty() { Ok(file) } else { Err(Refused(parser.problems)) }
    }

    /// Returns a server's value of a setting, or the default if the server's section does not have the setting.
    pub(super) fn of<'a>(&'a self, section: &'a Section, name: &str) -> Option<&'a str> {
        let value = section.values.get(name).or_else(|| self.default.get(name));
        value.map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns the value of a setting for the first server that has one.
    pub(super) fn any(&self, name: &str) -> Option<&str> {
        self.servers.iter().find_map(|section| self.of(section, name))
    }

    /// Returns the names of the settings in the file.
    pub(super) fn given(&self) -> BTreeSet<&'static str> {
        let of_servers = self.servers.iter().flat_map(|section| section.values.keys());
        self.default.keys().chain(of_servers).chain(&self.others).copied().collect()
    }
}

/// Collects errors and warnings. Neither quotes a whole line, which may hold a password.
#[derive(Debug, Default)]
struct Parser {
    /// Whether the global file is being read.
    global: bool,
    problems: Vec<String>,
    warnings: Vec<String>,
}

impl Parser {
    fn at(&self, line: usize, text: &str) -> String {
        format!("line {line}{}: {text}", if self.global { " of the global file" } else { "" })
    }

    fn refuse(&mut self, line: usize, text: &str) {
        self.problems.push(self.at(line, text));
    }

    fn warn(&mut self, line: usize, text: &str) {
        self.warnings.push(self.at(line, text));
    }

    /// Returns the sections in order. Sections with the same name are merged, as in MHA.
    fn sections(&mut self, text: &str) -> Vec<Section> {
        let (mut sections, mut positions, mut current) = (Vec::<Section>::new(), BTreeMap::new(), None);
        for (number, line) in (1..).zip(text.split('\n')) {
            // Concatenated files have a byte order mark in the middle.
            let line = line.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some(name) = header(line) {
                current = Some(*positions.entry(name.clone()).or_insert_with(|| {
                    sections.push(Section { name, line: number, values: Values::new() });
                    sections.len() - 1
                }));
            } else if let Some((name, raw)) = line.split_once('=') {
                self.setting(number, name.trim(), raw, current.and_then(|index| sections.get_mut(index)));
            } else {
                self.refuse(number, "expected [section], name=value or a comment that starts with #");
            }
        }
        sections
    }

    fn setting(&mut self, line: usize, name: &str, raw: &str, section: Option<&mut Section>) {
        let Some((name, _)) = find(GROUPS, name) else {
            let suggestion = (self.problems.len() < PROBLEMS_MAX).then(|| nearest(GROUPS, name)).flatten();
            let suggestion = suggestion.map(|suggestion| format!("; did you mean {suggestion}?")).unwrap_or_default();
            let is_name = name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | '.'));
            let name = if is_name && !name.is_empty() { shortened(name) } else { "the text before =".to_owned() };
            return self.refuse(line, &format!("{name} is not an MHA setting{suggestion}"));
        };
        let Some(section) = section else {
            return self.refuse(line, &format!("{name} is outside a section: put [server default] above it"));
        };
        // MHA strips quotes again each time that a value is inherited.
        let inherited = usize::from(section.name == DEFAULT) + usize::from(self.global);
        let value = match value::parse(name, raw, inherited) {
            Ok(value) => value,
            Err(problem) => return self.refuse(line, &problem),
        };
        if value::is_password(name) && [" #", "\t#", " ;", "\t;"].iter().any(|mark| value.contains(mark)) {
            self.warn(line, &format!("the text after # or ; is part of {name} and not a comment, as in MHA"));
        }
        if section.values.insert(name, value.clone()).is_some_and(|earlier| earlier != value) {
            let section = shortened(&section.name);
            self.warn(line, &format!("{name} replaces an earlier value in [{section}], as in MHA"));
        }
    }
}

/// Parses a section header, optionally followed by a comment, and returns the section name.
fn header(line: &str) -> Option<String> {
    let (name, rest) = line.strip_prefix('[')?.split_once(']')?;
    let (name, rest) = (name.split_whitespace().collect::<Vec<_>>().join(" "), rest.trim_start());
    let name = if name.eq_ignore_ascii_case(DEFAULT) { DEFAULT.to_owned() } else { name };
    (rest.is_empty() || rest.starts_with(['#', ';'])).then_some(name)
}
