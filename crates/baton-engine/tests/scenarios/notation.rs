//! Parser for scenarios in Markdown. A scenario consists of a heading, prose, and a fenced block of sections. A section
//! starts with an unindented word and a colon. Its content follows on the same line or on indented lines.

use std::collections::BTreeMap;

/// The allowed section names. A new kind of expectation needs a name here and a check in `expect`.
const SECTIONS: [&str; 6] = ["policy", "servers", "primary", "events", "expect", "failover"];

/// One line of a section, without its indentation.
#[derive(Debug, Clone)]
pub(crate) struct Line {
    /// Whether the line is indented further than the section's own lines, and so belongs to the line above.
    pub(crate) nested: bool,
    pub(crate) text: String,
}

#[derive(Debug, Clone)]
pub(crate) struct Scenario {
    /// File name and heading.
    pub(crate) title: String,
    sections: BTreeMap<String, Vec<Line>>,
}

impl Scenario {
    /// Returns the lines of a section, or none if the section is absent.
    pub(crate) fn lines(&self, section: &str) -> &[Line] {
        self.sections.get(section).map(Vec::as_slice).unwrap_or_default()
    }
}

/// Parses all scenarios of a file.
pub(crate) fn read(file: &str, text: &str) -> Vec<Scenario> {
    let mut found = Vec::new();
    let mut heading = String::new();
    let mut block: Option<Vec<&str>> = None;
    for line in text.lines() {
        match &mut block {
            Some(lines) if line.trim() == "```" => {
                found.push(scenario(format!("{file}: {heading}"), lines));
                block = None;
            }
            Some(lines) => lines.push(line),
            None if line.trim() == "```scenario" => block = Some(Vec::new()),
            None => heading = line.strip_prefix("## ").map_or(heading, ToOwned::to_owned),
        }
    }
    assert!(block.is_none(), "{file}: a block is not closed");
    assert!(!found.is_empty(), "{file}: no scenario");
    found
}

fn scenario(title: String, lines: &[&str]) -> Scenario {
    let mut sections: BTreeMap<String, Vec<Line>> = BTreeMap::new();
    let mut current = String::new();
    for line in lines.iter().map(|line| line.split('#').next().unwrap_or_default().trim_end()) {
        if line.is_empty() {
            continue;
        }
        let indent = line.len() - line.trim_start().len();
        if indent > 0 {
            let text = line.trim_start().to_owned();
            sections.entry(current.clone()).or_default().push(Line { nested: indent > 2, text });
            continue;
        }
        let (key, rest) = line.split_once(':').unwrap_or_else(|| panic!("{title}: no section: {line:?}"));
        assert!(SECTIONS.contains(&key), "{title}: unknown section {key:?}, known are {SECTIONS:?}");
        key.clone_into(&mut current);
        let lines = sections.entry(current.clone()).or_default();
        if !rest.trim().is_empty() {
            lines.push(Line { nested: false, text: rest.trim().to_owned() });
        }
    }
    Scenario { title, sections }
}
