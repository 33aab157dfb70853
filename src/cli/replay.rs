//! `baton replay`: runs this version's decision logic on cluster state that an operator recorded, and compares the two
//! decisions.

use std::{path::PathBuf, process::ExitCode};

use super::{fail, import::read, print_line};
use crate::engine::recording::Recording;

/// Arguments of `baton replay`.
#[derive(Debug, clap::Args)]
pub(super) struct Replay {
    /// Path of recording.json from a `kubectl baton report` bundle, or - for standard input.
    file: PathBuf,
}

pub(super) fn run(args: &Replay) -> ExitCode {
    let recording = read(&args.file).and_then(|text| Recording::read(&text).map_err(|error| error.to_string()));
    let recording = match recording {
        Ok(recording) => recording,
        Err(error) => return fail(&error, 2),
    };
    let (before, now) = (&recording.decided, recording.play());
    let lines = diff(before, &now);
    if lines.iter().all(|line| line.starts_with(SAME)) {
        now.iter().for_each(|line| print_line(line));
        return ExitCode::SUCCESS;
    }
    lines.iter().for_each(|line| print_line(line));
    let (recorded_by, version) = (&recording.version, env!("CARGO_PKG_VERSION"));
    fail(
        &format!(
            "the decisions differ: lines with - were recorded by Baton {recorded_by}, and lines with + come \
         from Baton {version}"
        ),
        1,
    )
}

/// Diff marker of an unchanged line.
const SAME: char = ' ';

/// Returns a simple diff: the removed lines marked with `-`, followed by all lines of `now`, with the new ones marked
/// with `+`.
fn diff(before: &[String], now: &[String]) -> Vec<String> {
    let has = |lines: &[String], line: &str| lines.iter().any(|other| Recording::same_line(other, line));
    let removed = before.iter().filter(|line| !has(now, line)).map(|line| format!("- {line}"));
    let mark = |line: &String| if has(before, line) { SAME } else { '+' };
    removed.chain(now.iter().map(|line| format!("{} {line}", mark(line)))).collect()
}

#[cfg(test)]
mod tests {
    use super::diff;

    #[test]
    fn diff_marks_removed_and_added_lines() {
        let lines = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(diff(&lines("a b c"), &lines("a d c")), ["- b", "  a", "+ d", "  c"]);
    }
}
