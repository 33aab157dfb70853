//! Extracts the errors from the output of `mysqld`, and turns them into a problem whose text is the same at every
//! retry.

use std::collections::VecDeque;

use baton_core::{
    instances::cause::{Cause, Problem},
    report::printable,
};

/// Number of errors that are kept.
const KEPT: usize = 4;
/// Maximum length of one error, in characters.
const ERROR_LEN_MAX: usize = 300;
/// Parts of the messages that MySQL logs for a full volume.
const FULL: [&str; 5] =
    ["No space left on device", "Disk is full", "Disk quota exceeded", "error number 28 ", "Out of disk space"];
/// Parts of the messages that MySQL logs for a bad option.
const INVALID: [&str; 7] = [
    "unknown variable",
    "unknown option",
    "Error while setting value",
    "unknown default time zone",
    "Unable to parse innodb_",
    "Different lower_case_table_names",
    "innodb_page_size start-up parameter",
];

/// The last distinct errors of a server.
#[derive(Debug, Clone, Default)]
pub(super) struct Errors(VecDeque<String>);

impl Errors {
    /// Keeps `line` if it reports an error.
    pub(super) fn note(&mut self, line: &str) {
        let Some(error) = error_in(line) else { return };
        let error = printable::line(&error.chars().take(ERROR_LEN_MAX).collect::<String>());
        if !self.0.contains(&error) {
            if self.0.len() == KEPT {
                self.0.pop_front();
            }
            self.0.push_back(error);
        }
    }

    /// Returns `what`, followed by the errors.
    pub(super) fn describe(&self, what: &str) -> String {
        if self.0.is_empty() { what.to_owned() } else { format!("{what}: {}", Vec::from(self.0.clone()).join("; ")) }
    }

    /// Returns the problem of a server that did not start or crashed.
    pub(super) fn problem(&self, what: &str) -> Problem {
        let mention = |parts: &[&str]| self.0.iter().any(|error| parts.iter().any(|part| error.contains(part)));
        match () {
            // Omit MySQL's messages, which name offsets and files that differ at every start.
            () if mention(&FULL) => Problem::new(
                Cause::VolumeFull,
                format!("{what}: the volume is full; increase spec.instances.storage.size"),
            ),
            () if mention(&INVALID) => Problem::new(Cause::InvalidConfig, self.describe(what)),
            () => Problem::new(Cause::StartFailed, self.describe(what)),
        }
    }
}

/// Returns the message of an error line, without the time, the thread, the labels and the program's path.
fn error_in(line: &str) -> Option<&str> {
    let mut text = match line.split_once("[ERROR] ") {
        Some((_, text)) => text,
        // Early startup errors and crash reports have no `[ERROR]` label.
        None if line.starts_with("mysqld: ") && !line.contains("[Warning]") => line,
        None => line.get(line.find("mysqld got signal")?..)?,
    };
    while let Some((_, rest)) = text.strip_prefix('[').and_then(|text| text.split_once("] ")) {
        text = rest;
    }
    let text = text.split_once("mysqld: ").filter(|(path, _)| !path.contains(' ')).map_or(text, |(_, rest)| rest);
    Some(text.trim().trim_end_matches(['.', ';', ' '])).filter(|text| !text.is_empty() && *text != "Aborting")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(log: &str) -> Problem {
        let mut errors = Errors::default();
        log.lines().for_each(|line| errors.note(line));
        errors.problem("failed")
    }

    #[test]
    fn errors_lose_their_time_thread_and_labels() {
        let log = "2027-01-01T00:00:00.1Z 0 [Warning] [MY-000081] [Server] adjusted\n\
                   2027-01-01T00:00:00.2Z 7 [ERROR] [MY-000077] [Server] /usr/sbin/mysqld: Error while setting value 'x' to 'y'.\n\
                   2027-01-01T00:00:00.3Z 0 [ERROR] [MY-010119] [Server] Aborting";
        assert_eq!(problem(log), Problem::new(Cause::InvalidConfig, "failed: Error while setting value 'x' to 'y'"));
        let crash = problem("2027-01-01T00:00:00Z UTC - mysqld got signal 11 ;");
        assert_eq!(crash, Problem::new(Cause::StartFailed, "failed: mysqld got signal 11"));
        assert_eq!(
            problem("mysqld: Error writing file (OS errno 28 - No space left on device)").cause,
            Cause::VolumeFull
        );
    }

    #[test]
    fn only_the_last_distinct_errors_are_kept() {
        let log = ["a", "b", "c", "d", "e", "e"].map(|error| format!("[ERROR] {error}\n")).concat();
        assert_eq!(problem(&log).message, "failed: b; c; d; e");
    }
}
