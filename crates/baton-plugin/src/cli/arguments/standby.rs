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
    /// Accept the loss without the confirmation prompt.
    #[arg(long, requires = "accept_data_loss")]
    yes: bool,
}

impl From<Promote> for PromoteArgs {
    fn from(Promote { side, accept_data_loss, yes }: Promote) -> Self {
        Self { wait: side.wait(), cluster: side.cluster, accept_data_loss, yes }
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
