//! Records how much longer than usual each change of the leader took because slow requests had extended the Lease.
//! No operator can write a condition during that time.

use std::{
    ops::RangeInclusive,
    sync::{Arc, Mutex},
    time::Duration,
};

use baton::{core::election::Timing, testing::kubernetes::Kubernetes};
use futures::StreamExt;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use kube::{
    Api,
    runtime::{WatchStreamExt, watcher::watch_object},
};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// A watch on the operators' Lease. It ends when this value is dropped.
pub struct Takeovers {
    /// The time of each takeover, and the extension of the Lease that had expired.
    seen: Arc<Mutex<Vec<(Instant, Duration)>>>,
    _watch: AbortOnDropHandle<()>,
}

impl Takeovers {
    pub fn watch(kubernetes: &Kubernetes) -> Self {
        let leases = Api::<Lease>::namespaced(kubernetes.client().clone(), kubernetes.namespace());
        let mut changes = watch_object(leases, "baton").default_backoff().boxed();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&seen);
        let watch = tokio::spawn(async move {
            let mut before = LeaseSpec::default();
            while let Some(change) = changes.next().await {
                let Ok(Some(Lease { spec: Some(after), .. })) = change else { continue };
                shared.lock().unwrap().extend(extension(&before, &after).map(|extra| (Instant::now(), extra)));
                before = after;
            }
        });
        Self { seen, _watch: AbortOnDropHandle::new(watch) }
    }

    /// Returns the total extension of the Leases that were taken over during `period`.
    pub fn delay(&self, period: &RangeInclusive<Instant>) -> Duration {
        self.seen.lock().unwrap().iter().filter(|(at, _)| period.contains(at)).map(|(_, extra)| *extra).sum()
    }
}

/// Returns the time by which `before` exceeded the default duration, if another holder took it over without a release.
fn extension(before: &LeaseSpec, after: &LeaseSpec) -> Option<Duration> {
    let holder = |spec: &LeaseSpec| spec.holder_identity.clone().filter(|holder| !holder.is_empty());
    let seconds = u64::try_from(before.lease_duration_seconds?).ok()?.saturating_sub(Timing::FAST.lease_s().into());
    (holder(before)? != holder(after)?).then(|| Duration::from_secs(seconds))
}

#[test]
fn only_the_extension_of_an_expired_lease_counts() {
    let lease = |holder: &str, seconds| LeaseSpec {
        holder_identity: Some(holder.to_owned()),
        lease_duration_seconds: Some(seconds),
        ..LeaseSpec::default()
    };
    assert_eq!(extension(&lease("a", 11), &lease("b", 3)), Some(Duration::from_secs(8)));
    assert_eq!(extension(&lease("a", 3), &lease("b", 11)), Some(Duration::ZERO));
    for (before, after) in [("a", "a"), ("a", ""), ("", "b")] {
        assert_eq!(extension(&lease(before, 11), &lease(after, 11)), None, "from {before:?} to {after:?}");
    }
}
