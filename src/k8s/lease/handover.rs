//! Asks the leader to give up leadership. The request is an annotation on the Lease, so any operator replica can accept
//! it from a user. The leader sees it at its next renewal.

use kube::{ResourceExt, api::PostParams};

use super::{Leader, pod, wire};
use crate::k8s::deadline::{Attempt, CAS_ATTEMPTS_MAX, call, retry_on_conflict};

impl Leader {
    /// Asks the current leader to release the Lease, preferably to a pod whose name contains `to`. Does nothing if the
    /// leader's pod already matches a non-empty `to`, or if a request is already pending.
    ///
    /// # Errors
    /// A message for the user if there is no leader or the request could not be written.
    pub async fn hand_over(&self, to: &str) -> Result<(), String> {
        let attempt = |_| async {
            let read = call("read the Lease", self.api.get(&self.name)).await;
            let mut lease = read.map_err(|error| error.to_string())?;
            let record = wire::record(&lease);
            let holder =
                record.as_ref().and_then(|record| record.holder()).ok_or("no operator replica is the leader")?;
            let known = wire::handover_request(&lease).is_some_and(|(from, _)| from == holder);
            if known || !to.is_empty() && pod(holder).contains(to) {
                return Ok(Attempt::Done(()));
            }
            let handover_request = format!("{holder} {to}");
            lease.annotations_mut().insert(wire::HANDOVER_ANNOTATION.to_owned(), handover_request);
            lease.metadata.managed_fields = None;
            match call("write the Lease", self.api.replace(&self.name, &PostParams::default(), &lease)).await {
                Ok(_) => Ok(Attempt::Done(())),
                Err(error) if error.is_conflict() => Ok(Attempt::Conflict(())),
                Err(error) => Err(error.to_string()),
            }
        };
        let written = retry_on_conflict(CAS_ATTEMPTS_MAX, attempt).await?;
        written.map_err(|()| "repeated write conflicts on the leader election Lease; try again".to_owned())
    }
}
