//! Conversion of orchestrator and MHA configuration files to Baton manifests, with a report on how each setting was
//! handled.
//!
//! The functions are pure: the caller reads the files and prints the result. Passwords never appear in the report, and
//! appear in the manifests only on request.
#![deny(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing
)]

pub mod clusters;
pub mod encoding;
pub mod hook;
pub mod manifest;
pub mod mha;
pub mod orchestrator;
pub mod pattern;
pub mod report;
pub mod settings;
pub mod shell;
pub mod text;

use baton_core::report::printable;
use manifest::Object;
use report::Report;

/// Maximum number of errors listed for a file that cannot be imported, and of warnings or notes of one kind in a
/// report.
const PROBLEMS_MAX: usize = 20;
/// Maximum length of a name or value that a message quotes, in characters.
const QUOTED_LEN_MAX: usize = 64;

/// Import options that apply to both file formats.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Namespace of the generated objects. With `None`, the namespace is chosen when they are applied.
    pub namespace: Option<String>,
    /// Name of an existing Secret with the MySQL account. With `None`, the import generates a Secret.
    pub secret: Option<String>,
    /// Whether to copy passwords from the file into the manifests.
    pub passwords: bool,
    /// Container image in which hook scripts run. With `None`, no hooks are generated.
    pub hook_image: Option<String>,
    /// Whether to enable automatic failover where the file enables it. Otherwise the clusters are set to `DetectOnly`.
    pub automatic: bool,
}

/// Result of an import.
#[derive(Debug, Clone)]
pub struct Imported {
    /// Objects to apply, in order. Empty if the import found no cluster.
    pub objects: Vec<Object>,
    /// Report on how each setting was handled.
    pub report: Report,
}

/// Error for a file that cannot be imported, with one message per problem.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct Refused(pub Vec<String>);

impl From<String> for Refused {
    fn from(reason: String) -> Self {
        Self(vec![reason])
    }
}

impl Refused {
    /// Keeps the first errors and makes them safe to print.
    fn bounded(self) -> Self {
        Self(bounded(self.0).iter().map(String::as_str).map(printable::line).collect())
    }
}

/// Truncates a list to [`PROBLEMS_MAX`] messages. The last message then gives the number that were omitted.
fn bounded(mut messages: Vec<String>) -> Vec<String> {
    if messages.len() > PROBLEMS_MAX {
        let more = messages.len() - (PROBLEMS_MAX - 1);
        messages.truncate(PROBLEMS_MAX - 1);
        messages.push(format!("and {more} more"));
    }
    messages
}

/// Truncates text from a file for quoting in a message.
fn shortened(text: &str) -> String {
    let end = text.char_indices().nth(QUOTED_LEN_MAX).and_then(|(end, _)| text.get(..end));
    end.map_or_else(|| text.to_owned(), |start| format!("{start}..."))
}
