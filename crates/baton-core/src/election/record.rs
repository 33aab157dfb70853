//! The Lease fields that the election reads and writes.
//!
//! Users can edit a Lease, so any field may be missing or invalid. An invalid value never makes the Lease expire
//! earlier.

use super::timing::{LEASE_MS_MAX, Timing};

/// Identifies one version of one Lease object.
///
/// The UID is required because the Lease resource allows create-on-update. Without it, an update of a deleted Lease
/// would recreate the Lease, regardless of the resource version.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Version {
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.resourceVersion`, opaque.
    pub resource: String,
}

/// A Lease as read from the API server.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Record {
    /// Version of the Lease, used as the precondition of the next update.
    pub version: Version,
    /// `holderIdentity`. Empty and missing are equivalent.
    pub holder: Option<String>,
    /// `leaseDurationSeconds`.
    pub duration_s: Option<i32>,
    /// `leaseTransitions`.
    pub transitions: Option<i32>,
}

impl Record {
    /// Checks whether `identity` holds the Lease.
    pub fn is_held_by(&self, identity: &str) -> bool {
        self.holder() == Some(identity)
    }

    /// Returns the holder, or `None` if the field is missing or empty.
    pub fn holder(&self) -> Option<&str> {
        self.holder.as_deref().filter(|holder| !holder.is_empty())
    }

    /// Checks whether the Lease was released by a graceful shutdown, which writes no holder and a duration of one
    /// second. Any other Lease without a holder may have been edited or recreated while its last holder still acts as
    /// leader.
    pub fn is_released(&self) -> bool {
        self.holder().is_none() && self.duration_s == Some(1)
    }

    /// Returns how long the Lease must be seen unchanged before it expires, in milliseconds. This is the longer of its
    /// own duration (the holder may have slower settings) and ours.
    pub(super) fn wait_ms(&self, timing: Timing) -> u64 {
        let theirs_ms = u64::from(self.duration_s()).saturating_mul(1_000);
        theirs_ms.min(LEASE_MS_MAX).max(timing.lease_ms())
    }

    /// Returns `leaseDurationSeconds`, or 0 if it is missing or negative.
    pub(super) fn duration_s(&self) -> u32 {
        self.duration_s.and_then(|seconds| u32::try_from(seconds).ok()).unwrap_or(0)
    }

    /// Checks whether the Lease has had the same holder ever since it was `earlier`.
    pub(super) fn continues(&self, earlier: &Self) -> bool {
        self.version.uid == earlier.version.uid
            && self.holder() == earlier.holder()
            && self.transitions == earlier.transitions
    }

    /// Returns `leaseTransitions`, or 0 if it is missing or negative.
    pub(super) fn transitions(&self) -> u32 {
        self.transitions.and_then(|count| u32::try_from(count).ok()).unwrap_or(0)
    }
}

/// Content to write to the Lease.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Claim {
    /// `holderIdentity`; empty when the Lease is released.
    pub holder: String,
    /// `leaseDurationSeconds`.
    pub duration_s: u32,
    /// `leaseTransitions`, incremented when the holder changes.
    pub transitions: u32,
    /// Whether the holder changes. If so, `acquireTime` is set to now; otherwise it is kept.
    pub acquired: bool,
}

impl Claim {
    /// Returns the content with which `identity` acquires or renews the Lease `last`.
    pub(super) fn hold(identity: &str, duration_s: u32, last: &Record) -> Self {
        let acquired = !last.is_held_by(identity);
        let transitions = last.transitions().saturating_add(u32::from(acquired));
        Self { holder: identity.to_owned(), duration_s, transitions, acquired }
    }

    /// Returns the content of a new Lease: no holder, but not released. It expires one lease duration after it is first
    /// seen.
    pub(super) fn unheld(timing: Timing) -> Self {
        // A duration of one second without a holder would mean "released".
        Self { holder: String::new(), duration_s: timing.lease_s().max(2), transitions: 0, acquired: false }
    }

    /// Returns the content that releases the Lease `last`.
    pub(super) fn release(last: &Record) -> Self {
        Self { holder: String::new(), duration_s: 1, transitions: last.transitions(), acquired: false }
    }

    /// Returns the Lease as it is after this content was written as `version`.
    pub(super) fn into_record(self, version: Version) -> Record {
        let number = |value| i32::try_from(value).ok();
        let (duration_s, transitions) = (number(self.duration_s), number(self.transitions));
        Record { version, holder: Some(self.holder), duration_s, transitions }
    }
}
