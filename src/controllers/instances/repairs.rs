//! Asks the instance managers to undo harmful changes made with SQL, and publishes their notices as Events.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use jiff::Timestamp;
use tokio::time::Instant;

use super::{accounts::Generated, binary_logs, publish, spec::Cluster, steps::Executor, upkeep};
use crate::{
    core::instances::{
        protocol::{self, Phase, Repair},
        state::{Instance, State},
    },
    telemetry::event::instances::InstanceNotice,
};

/// Minimum time between two repair requests to the instance managers.
const INTERVAL: Duration = Duration::from_secs(2);
/// Maximum age of a notice that a new leader publishes, in microseconds. The previous leader may have missed it.
const NOTICE_AGE_US: i64 = 30_000_000;

/// The repairs of one cluster.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    requested_at: Option<Instant>,
    /// Time of the last published notice of each instance.
    published: BTreeMap<u32, i64>,
}

impl Repairs {
    /// Sends a repair request to each running instance, at most once per `INTERVAL`. A failure is only logged, because
    /// the planner reports an instance manager that does not respond.
    pub(super) async fn request(&mut self, executor: &Executor<'_>, rewinds: bool) {
        let state = executor.state;
        let due = self.requested_at.is_none_or(|at| at.elapsed() >= INTERVAL);
        if !due || state.spec.paused || state.spec.stopped || !executor.shared.leads() {
            return;
        }
        self.requested_at = Some(Instant::now());
        let rewind_epoch = executor.cluster.status.epoch.and_then(|it| it.try_into().ok()).filter(|_| rewinds);
        let able = |instance: &&Instance| instance.is(Phase::Running) && !instance.is_exempt();
        let send = async |instance: &Instance| {
            let request = Repair { rewind_epoch, ..request_for(state, instance, executor.accounts) };
            if let Err(error) = executor.send(instance.number, protocol::REPAIR, &request).await {
                tracing::debug!(%error, "failed to start a round of repairs");
            }
        };
        join_all(state.instances.iter().filter(able).map(send).collect::<Vec<_>>()).await;
    }

    /// Publishes each new notice of a manager as an Event.
    pub(super) fn publish(&mut self, executor: &Executor<'_>) {
        let (cluster, state, shared) = (executor.cluster, executor.state, executor.shared);
        self.published.retain(|number, _| state.instances.iter().any(|instance| instance.number == *number));
        for instance in &state.instances {
            let last = self
                .published
                .entry(instance.number)
                .or_insert_with(|| Timestamp::now().as_microsecond() - NOTICE_AGE_US);
            for notice in instance.report.iter().flat_map(|report| &report.notices) {
                if notice.at_us > *last {
                    *last = notice.at_us;
                    let event = InstanceNotice { cluster: &cluster.key, instance: &state.name_of(instance), notice };
                    publish::event(shared, cluster, &event);
                }
            }
        }
    }
}

fn request_for(state: &State, instance: &Instance, accounts: Option<&Generated>) -> Repair {
    let recovering = state.engine.as_ref().is_some_and(|engine| engine.recovering);
    let writable = upkeep::writable(state).map(|(primary, _)| primary.number);
    let address = instance.pod.as_ref().and_then(|pod| Some(pod.address.as_ref()?.to_string()));
    let cloning = state.instances.iter().filter(|other| other.is(Phase::Cloning));
    let mut donors = cloning.filter_map(|other| Some(&other.report.as_ref()?.clone.as_ref()?.donor));
    Repair {
        accounts: accounts.map(Generated::current).unwrap_or_default(),
        may_write: writable == Some(instance.number) && !recovering,
        has_primary: writable.is_some() || state.is_writable(),
        is_donor: donors.any(|donor| Some(donor) == address.as_ref()),
        recovered: instance.server.as_ref().is_some_and(|server| server.recovered),
        rewind_epoch: None,
    }
}

/// Returns the instance managers' warnings, and a warning for each volume that is too full for `keepBinaryLogs`.
pub(super) fn risks(cluster: &Cluster, state: &State) -> Vec<String> {
    let of_instance = |instance: &Instance| {
        let report = instance.report.clone().unwrap_or_default();
        let early = cluster.spec.keep_binary_logs.is_some() && binary_logs::is_urgent(report.volume);
        let early = early.then(|| "the volume is 90% full, so binary logs are purged before keepBinaryLogs".to_owned());
        let name = state.name_of(instance);
        report.warnings.into_iter().chain(early).map(move |warning| format!("{name}: {warning}"))
    };
    state.instances.iter().flat_map(of_instance).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::{
            spec::tests::cluster,
            state::tests::{member, writable_state},
        },
        *,
    };
    use crate::core::instances::protocol::Volume;

    fn may_write(state: &State) -> Vec<bool> {
        state.instances.iter().map(|instance| request_for(state, instance, None).may_write).collect()
    }

    #[test]
    fn repairs_write_only_to_the_one_writable_primary_and_not_during_a_recovery() {
        let healthy = writable_state(vec![member(1), member(2)]);
        assert_eq!(may_write(&healthy), [true, false]);
        let mut recovering = healthy.clone();
        recovering.engine.as_mut().unwrap().recovering = true;
        assert_eq!(may_write(&recovering), [false, false]);
        let mut two_writable = healthy;
        two_writable.instances[1].report.as_mut().unwrap().writable = true;
        assert_eq!(may_write(&two_writable), [false, false]);
    }

    #[test]
    fn full_volume_causes_a_warning_only_if_the_spec_asks_to_keep_binary_logs() {
        let mut state = writable_state(vec![member(1), member(2)]);
        state.instances[0].report.as_mut().unwrap().volume = Some(Volume { total: 100, available: 11 });
        state.instances[1].report.as_mut().unwrap().volume = Some(Volume { total: 100, available: 10 });
        let warnings = risks(&cluster(&json!({ "keepBinaryLogs": "72h" })), &state);
        assert!(warnings.len() == 1 && warnings[0].starts_with("shop-2: the volume is 90% full"), "{warnings:?}");
        assert!(risks(&cluster(&json!({})), &state).is_empty());
    }
}
