//! A source test: one connection attempt from a replica to its source, on a temporary replication channel.
//!
//! The test logs in as a user that does not exist. A running source rejects the login at once, and a hung or unreachable
//! one does not respond. The test never reads the binary log, so it sends no semi-sync ACK.

use serde::{Deserialize, Serialize};

use super::{Receiver, ThreadError};
use crate::model::{id::ServerAddr, snapshot::contact::no_connection};

/// The state of the temporary channel of a source test.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceTest {
    /// The address that the test connects to.
    pub source: Option<ServerAddr>,
    /// State of the channel's receiver thread, which stops after one attempt.
    pub receiver: Receiver,
    /// The error that ended the attempt.
    pub error: Option<ThreadError>,
}

impl SourceTest {
    /// Name of the temporary channel.
    pub const CHANNEL: &str = "baton_source_test";
    /// Start of the user name with which a test logs in.
    pub const USER_PREFIX: &str = "baton_test_";

    /// Returns whether the source responded, which proves that it runs and that the replica reaches it.
    pub fn answered(&self) -> bool {
        self.receiver == Receiver::Running || self.error.as_ref().is_some_and(|error| !no_connection(error))
    }

    /// Returns whether the attempt ended without a connection.
    pub fn failed(&self) -> bool {
        self.error.as_ref().is_some_and(no_connection)
    }
}
