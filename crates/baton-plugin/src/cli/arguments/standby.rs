//! The arguments of the commands for standbys and imports.

use baton_api::v1alpha1::common::Duration;
use clap::Args;

use super::to_std;
use crate::{Wait, standby::PromoteArgs};

#[derive(Debug, Args)]
pub(in crate::cli) struct Side {
    /// Name of the MysqlCluster.
    pub cluster: String,
    /// Stop waiting after this time. The request stays in the spec.
    #[arg(long, default_value = "10m")]
    timeout: Duration,
    /// Return as soon as the spec is changed.
    #[arg(long, conflicts_with = "timeout")]
    no_wait: bool,
}

impl Side {
    pub(in crate::cli) fn wait(&self) -> Wait {
        Wait { wait: !self.no_wait, timeout: Some(to_std(self.timeout)) }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Promote {
    #[command(flatten)]
    side: Side,
    /// Do not wait for the source. The commits that have not arrived are lost.
    #[arg(long)]
    accept_data_loss: bool,
    /// For an import: declare that no client writes to the source any more, where Baton cannot see that. All other checks stay.
    #[arg(long, conflicts_with = "accept_data_loss")]
    writers_stopped: bool,
    /// Accept the loss without the confirmation prompt.
    #[arg(long, requires = "accept_data_loss")]
    yes: bool,
}

impl From<Promote> for PromoteArgs {
    fn from(Promote { side, accept_data_loss, writers_stopped, yes }: Promote) -> Self {
        Self { wait: side.wait(), cluster: side.cluster, accept_data_loss, writers_stopped, yes }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Recopy {
    /// Name of the MysqlCluster.
    pub cluster: String,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct CheckImport {
    /// Name of the MysqlCluster.
    pub cluster: String,
    /// Stop waiting after this time.
    #[arg(long, default_value = "1h")]
    timeout: Duration,
}

impl CheckImport {
    pub(in crate::cli) fn wait(&self) -> Wait {
        Wait { wait: true, timeout: Some(to_std(self.timeout)) }
    }
}
