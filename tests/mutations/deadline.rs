//! Sends a statement to a real server that hangs past the statement's deadline.

use baton::testing::{
    series::Series,
    topology::{Options, Topology},
};
use tokio::runtime::Runtime;

use super::hung::{BUDGET, did};

/// Checks that the server does not execute the expired statement when it resumes.
pub fn expired_statement_is_not_executed() -> bool {
    Runtime::new().unwrap().block_on(async {
        let mut topology = Topology::start(&Options::new(Series::Mysql97, 0)).await.unwrap();
        let (done, _) = did(&mut topology, BUDGET * 2).await;
        !done
    })
}
