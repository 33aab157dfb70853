//! Check for the rule that ties a shard's leader to the main Lease.

use std::sync::Arc;

use baton::{
    core::election::Timing,
    engine::{clock::SystemClock, ports::Leadership},
    k8s::lease::{Elector, Settings},
    testing::api_server::ApiServer,
};
use tokio_util::sync::CancellationToken;

/// Checks that the holder of a shard's Lease does not act while it lacks the main Lease.
pub fn shard_leader_needs_the_main_lease() -> bool {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (server, timing) = (ApiServer::new(), Timing::new(1000, 900, 300).unwrap());
        let elector = |name: &str| {
            let settings =
                Settings { namespace: "ops".to_owned(), name: name.to_owned(), identity: "a".to_owned(), timing };
            Elector::new(server.client(), settings, Arc::new(SystemClock::start()))
        };
        let ((_, main), (election, mut shard)) = (elector("baton"), elector("baton-shard-0-of-1"));
        tokio::spawn(election.run(CancellationToken::new()));
        while shard.leader_until().is_none() {
            assert!(shard.changed().await);
        }
        shard.within(&main).leader_until().is_none()
    })
}
