//! Spec values that the schema defines but this version does not implement. They are rejected instead of silently
//! ignored.
//!
//! This is the list as it was released. The rules in force are those of `MysqlClusterSpec`.

/// A validation rule that rejects an unimplemented value.
#[derive(Debug, Clone, Copy)]
pub struct Unsupported {
    /// CEL expression on `spec` that is true unless the value is used.
    pub rule: &'static str,
    /// Validation error shown to the user.
    pub message: &'static str,
}

/// Rules for all unimplemented values.
pub const UNSUPPORTED: &[Unsupported] = &[
    Unsupported {
        rule: "self.discovery.addresses != 'Resolve'",
        message: "discovery.addresses Resolve is not supported yet; list the servers by IP address",
    },
    Unsupported {
        rule: "self.failover.detachLost",
        message: "failover.detachLost false is not supported yet: \
                  replicas that cannot replicate from the new primary always keep their receiver threads stopped",
    },
];

// Former names, kept so that programs written for earlier releases still compile.
#[doc(hidden)]
pub use self::{UNSUPPORTED as UNSERVED, Unsupported as Unserved};
