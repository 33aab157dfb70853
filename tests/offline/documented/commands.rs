//! Checks that the commands, chart values and resources in the documentation are valid.

use baton::cli::Cli;
use clap::{Parser, error::ErrorKind};
use regex::Regex;
use serde_json::Value;

use super::{links::pages, read};
use crate::schema::broken;

/// Returns the fenced code blocks whose language is in `languages`, each with its page.
fn blocks(languages: &[&str]) -> Vec<(String, String)> {
    let of = |page: String| {
        let text = read(&page);
        let blocks = text.split("\n```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
        let blocks = blocks.filter(|(language, _)| languages.contains(language));
        blocks.map(|(_, block)| (page.clone(), block.replace("\\\n", " "))).collect::<Vec<_>>()
    };
    pages().into_iter().flat_map(of).collect()
}

/// Splits a command into shell words, stopping at a comment, pipe or redirection.
fn split(line: &str) -> Vec<String> {
    let word = Regex::new(r#"(?:"[^"]*"|'[^']*'|[^\s"'])+"#).unwrap();
    let words = word.find_iter(line).map(|word| word.as_str().to_owned());
    let words = words.take_while(|word| !word.starts_with(['#', '|', '>', '&', ';']) && !word.starts_with("2>"));
    words.map(|word| word.replace(['"', '\''], "")).collect()
}

/// Returns the argument list that the `baton` binary would receive, if `line` is a Baton command.
fn command(line: &str) -> Option<Vec<String>> {
    let line = line.trim_start().trim_start_matches("$ ");
    let words = split(line);
    match words.first()?.as_str() {
        "kubectl" if words.get(1)? == "baton" => {
            Some(["baton", "kubectl"].map(str::to_owned).into_iter().chain(words.into_iter().skip(2)).collect())
        }
        "baton" => Some(words),
        _ => None,
    }
}

#[test]
fn commands_are_understood() {
    let mut count = 0;
    for (page, block) in blocks(&["sh", "console", "text"]) {
        for words in block.lines().filter_map(command) {
            count += 1;
            let error = Cli::try_parse_from(&words).err();
            let error =
                error.filter(|error| !matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion));
            assert!(error.is_none(), "{page}: {}\n{}", words.join(" "), error.unwrap());
        }
    }
    assert!(count > 10, "{count}");
}

#[test]
fn settings_of_the_chart_are_there() {
    let values: Value = serde_saphyr::from_str(&read("charts/baton/values.yaml")).unwrap();
    let setting = Regex::new("(?:^|,)'?([a-zA-Z.]+)=").unwrap();
    let mut count = 0;
    for (page, block) in blocks(&["sh", "console"]) {
        for set in block.split("--set ").skip(1).map(|rest| rest.split_whitespace().next().unwrap()) {
            for found in setting.captures_iter(set) {
                count += 1;
                let path = format!("/{}", found[1].replace('.', "/"));
                assert!(values.pointer(&path).is_some(), "{page}: the chart has no {}", &found[1]);
            }
        }
    }
    assert!(count > 8, "{count}");
}

#[test]
fn resources_are_accepted() {
    let mut count = 0;
    for (page, block) in blocks(&["yaml", "sh"]) {
        let objects = block
            .split("---\n")
            .flat_map(|text| text.split("EOF\n"))
            .filter(|text| text.starts_with("apiVersion: mysql.baton.dev"));
        for text in objects {
            count += 1;
            let text = text.split("\nEOF").next().unwrap();
            let object = serde_saphyr::from_str(text).unwrap_or_else(|error| panic!("{page}: {error}\n{text}"));
            assert_eq!(broken(&object, None), Vec::<String>::new(), "{page}\n{text}");
        }
    }
    assert!(count > 4, "{count}");
}
