//! Renders clusters and recoveries as text, from their Kubernetes resources. The kubectl plugin and the web page share
//! this code, so they use the same wording.

pub mod backups;
pub mod cluster;
pub mod gitops;
pub mod health;
pub mod history;
pub mod hosts;
pub mod instances;
pub mod operation;
pub mod pods;
pub mod record;
mod steps;
pub mod switchover;
pub mod times;
pub mod tree;

/// Formats a `kubectl baton` command for a message, in backticks and with its namespace.
pub fn command(namespace: &str, arguments: &str) -> String {
    format!("`kubectl baton -n {namespace} {arguments}`")
}
