//! What people had before, as Baton's resources: configurations of orchestrator and of MHA become manifests, and a report
//! that says of every setting what has become of it.
//!
//! Pure functions from text to objects: whoever calls them reads the files and prints. Passwords are in no report, and in
//! a manifest only when that is asked for.
#![deny(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing
)]

pub mod clusters;
pub mod hook;
pub mod manifest;
pub mod mha;
pub mod orchestrator;
pub mod pattern;
pub mod report;
pub mod settings;
pub mod shell;
pub mod text;

use manifest::Object;
use report::Report;

use crate::core::printable;

/// Most errors that a refusal lists, and most warnings or notes of one kind in a report.
const PROBLEMS_MAX: usize = 20;
/// Most characters of a name or value that a message quotes.
const QUOTED_LEN_MAX: usize = 64;

/// What whoever imports wishes, whatever the file is.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Namespace that the objects name; `None`: the one they are applied to.
    pub namespace: Option<String>,
    /// A Secret with the account that is there already; `None`: one is made.
    pub secret: Option<String>,
    /// Passwords of the file are written into the manifests.
    pub passwords: bool,
    /// Image in which the scripts of hooks run; `None`: there are no hooks.
    pub hook_image: Option<String>,
    /// Baton acts where the file says that somebody shall; else it only watches.
    pub automatic: bool,
}

/// What a file has become.
#[derive(Debug, Clone)]
pub struct Imported {
    /// What is to be applied, in this order; without a cluster nothing.
    pub objects: Vec<Object>,
    /// What has become of each setting.
    pub report: Report,
}

/// Why a file is not imported: everything that is wrong, one text each.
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

/// Cuts a list of messages to [`PROBLEMS_MAX`]. The last one then counts the rest.
fn bounded(mut messages: Vec<String>) -> Vec<String> {
    if messages.len() > PROBLEMS_MAX {
        let more = messages.len() - (PROBLEMS_MAX - 1);
        messages.truncate(PROBLEMS_MAX - 1);
        messages.push(format!("and {more} more"));
    }
    messages
}

/// Cuts text from a file to a length that suits a message.
fn shortened(text: &str) -> String {
    let end = text.char_indices().nth(QUOTED_LEN_MAX).and_then(|(end, _)| text.get(..end));
    end.map_or_else(|| text.to_owned(), |start| format!("{start}..."))
}
