//! Runs the scenarios in the Markdown files of `crates/baton-engine/tests/scenarios`. Each describes a situation and
//! the expected analyses, in the notation of that folder's README. A test fails if an analysis code has no scenario.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

mod expect;
mod notation;
mod properties;
mod topology;
mod world;

use std::{collections::BTreeSet, fs, path::Path};

use baton_core::diagnose::analysis::Code;
use notation::Scenario;

fn scenarios() -> Vec<Scenario> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let is_scenario = |path: &std::path::PathBuf| {
        path.extension().is_some_and(|ending| ending == "md") && !path.ends_with("README.md")
    };
    let mut files: Vec<_> = entries.filter(is_scenario).collect();
    files.sort();
    let read = |path: &std::path::PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        notation::read(&name, &fs::read_to_string(path).unwrap())
    };
    files.iter().flat_map(read).collect()
}

#[test]
fn every_scenario_gives_its_expected_analyses() {
    let wrong: Vec<String> = scenarios().iter().filter_map(|scenario| expect::check(scenario).err()).collect();
    assert!(wrong.is_empty(), "{} scenarios differ\n\n{}", wrong.len(), wrong.join("\n\n"));
}

#[test]
fn every_code_has_a_scenario() {
    let covered: BTreeSet<String> = scenarios().iter().flat_map(expect::codes).collect();
    let known: BTreeSet<String> = Code::ALL.iter().map(|code| code.name().to_owned()).collect();
    assert_eq!(known.difference(&covered).collect::<Vec<_>>(), Vec::<&String>::new(), "codes without a scenario");
    assert_eq!(covered.difference(&known).collect::<Vec<_>>(), Vec::<&String>::new(), "scenarios of unknown codes");
}

#[test]
fn titles_are_unique() {
    let titles: Vec<_> = scenarios().into_iter().map(|scenario| scenario.title).collect();
    assert_eq!(titles.iter().collect::<BTreeSet<_>>().len(), titles.len());
}
