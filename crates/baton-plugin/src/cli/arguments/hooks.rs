//! Arguments of `kubectl baton hooks`.

use clap::Subcommand;

use super::{FollowFlags, OutputFlag};
use crate::{CommandOutcome, PluginError, Session, hooks};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Hooks {
    /// Start each hook's pod, connect to its server and print its request, without changing the primary.
    Test {
        /// Name of the MysqlCluster.
        cluster: String,
        /// Really call these hooks, with BATON_TEST=true. A post-hook gets the current primary as the new one.
        #[arg(long, value_name = "HOOK", value_delimiter = ',')]
        call: Vec<String>,
        #[command(flatten)]
        waiting: FollowFlags,
        #[command(flatten)]
        print: OutputFlag,
    },
    /// Run the failed post-hooks of a failover or switchover again, unless the primary has changed since.
    Rerun {
        /// Name of a MysqlFailover, or of a MysqlCluster for its last change of the primary.
        target: String,
        /// Hooks to run. Default: all that failed.
        hooks: Vec<String>,
        #[command(flatten)]
        waiting: FollowFlags,
    },
}

impl Hooks {
    pub(in crate::cli) async fn run(self, session: &mut Session) -> Result<CommandOutcome, PluginError> {
        match self {
            Self::Test { cluster, call, waiting, print } => {
                hooks::test(session, &cluster, &call, (waiting.wait(), print.output())).await
            }
            Self::Rerun { target, hooks, waiting } => {
                Box::pin(hooks::rerun(session, &target, &hooks, waiting.wait())).await
            }
        }
    }
}
