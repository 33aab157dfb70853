//! Starts a switchover when the primary's pod is being deleted and has the label `mysql.baton.dev/on-deletion:
//! SwitchOver`. The primary keeps serving while its `preStop` hook waits. The operator creates an ordinary
//! MysqlSwitchover, as a user would, and repeats one that was rolled back.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};

use crate::{
    controllers::{
        failover::switchovers::{self, DeletionSwitchover, Switchovers},
        model::desired::Desired,
        routing::RouteContext,
    },
    core::{
        failover::recovery::{CandidateRecord, Verdict},
        model::{id::ServerAddr, policy::Mode},
        report::status::ClusterView,
    },
};

/// Interval for creating and checking the MysqlSwitchover. It is short because the pod's grace period is limited.
const RETRY: Duration = Duration::from_secs(1);

/// Primary whose pod is being deleted and that needs a switchover.
#[derive(Debug, PartialEq, Eq)]
struct Leaving {
    primary: ServerAddr,
    /// UID of the primary's pod, from which the names of the switchovers are derived.
    pod: String,
    /// Best candidate whose own pod is not being deleted.
    to: ServerAddr,
}

fn due(desired: &Desired, view: &ClusterView) -> Option<Leaving> {
    let primary = view.primary.clone()?;
    let pod = desired.leaving.get(&primary)?.clone();
    let policy = &desired.policy;
    let labeled =
        policy.servers.get(&primary).is_some_and(|facts| switchovers::switches_over_on_deletion(&facts.labels));
    let allowed = !policy.paused && policy.failover.mode == Mode::Automatic && !policy.maintenance.contains(&primary);
    let healthy = view.recovering.is_none() && view.primary_accepts_clients();
    let usable = |candidate: &&CandidateRecord| {
        candidate.verdict != Verdict::Excluded && !desired.leaving.contains_key(&candidate.server)
    };
    let to = view.readiness.candidates.iter().find(usable)?.server.clone();
    (labeled && allowed && healthy).then_some(Leaving { primary, pod, to })
}

/// Requests a switchover for each deletion of a primary's pod.
pub(crate) async fn run(mut context: RouteContext) {
    let switchovers = Switchovers::new(&context.shared.client, &context.key.namespace);
    let mut handled_pod = None;
    loop {
        let desired = Arc::clone(&context.desired.borrow_and_update());
        let due = context.view.borrow_and_update().as_ref().and_then(|view| due(&desired, view));
        let due = due.filter(|leaving| handled_pod.as_ref() != Some(&leaving.pod));
        if let Some(Leaving { primary, pod, to }) = due.as_ref().filter(|_| context.shared.leads()) {
            let creation = Box::pin(switchovers.before_deletion(&context.key, &desired.uid, (primary, pod), to));
            match timeout(context.shared.leadership_left(), creation).await {
                Ok(Ok(DeletionSwitchover::Over)) => handled_pod = Some(pod.clone()),
                Ok(Ok(DeletionSwitchover::Created(name))) => {
                    tracing::info!(server = %primary, switchover = %name, "requested a switchover, because the pod of the primary is being deleted");
                }
                Ok(Err(error)) => {
                    tracing::warn!(server = %primary, %error, "failed to create a MysqlSwitchover for a primary whose pod is being deleted; retrying")
                }
                Ok(Ok(DeletionSwitchover::Open)) | Err(_) => {}
            }
        }
        let pause = if due.is_some() { RETRY } else { Duration::MAX };
        tokio::select! {
            changed = context.desired.changed() => if changed.is_err() { return },
            changed = context.view.changed() => if changed.is_err() { return },
            () = sleep(pause) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        controllers::cluster::{status::tests::view, validation::tests::desired},
        core::report::status::ConditionValue,
    };

    fn addr(text: &str) -> ServerAddr {
        text.parse().unwrap()
    }

    async fn target(failover: serde_json::Value, label: &str, writable: bool, leaving: &[&str]) -> Option<String> {
        let spec = json!({ "servers": [{ "host": "db-1" }], "failover": failover });
        let mut desired = desired(spec).await.unwrap();
        desired.leaving = leaving.iter().map(|name| (addr(name), format!("uid-{name}"))).collect();
        let facts = desired.policy.servers.get_mut(&addr("db-1:3306")).unwrap();
        facts.labels.insert("mysql.baton.dev/on-deletion".to_owned(), label.to_owned());
        let candidate = |name, verdict| CandidateRecord { server: addr(name), verdict, reason: String::new() };
        let mut view = ClusterView { primary: Some(addr("db-1:3306")), ..view() };
        view.writable = ConditionValue::new(Some(writable), "", "");
        view.readiness.candidates = vec![
            candidate("db-2:3306", Verdict::Chosen),
            candidate("db-3:3306", Verdict::Eligible),
            candidate("db-4:3306", Verdict::Excluded),
        ];
        due(&desired, &view).map(|leaving| leaving.to.to_string())
    }

    #[tokio::test]
    async fn deleting_a_labeled_primary_pod_triggers_a_switchover() {
        let first = ["db-1:3306"];
        assert_eq!(target(json!({}), "SwitchOver", true, &first).await.as_deref(), Some("db-2:3306"));
        assert_eq!(
            target(json!({}), "SwitchOver", true, &["db-2:3306"]).await,
            None,
            "the pod of the primary is not being deleted"
        );
        assert_eq!(target(json!({}), "SwitchOver", false, &first).await, None, "the primary is not writable");
        assert_eq!(target(json!({}), "Nothing", true, &first).await, None);
        assert_eq!(target(json!({ "mode": "DetectOnly" }), "SwitchOver", true, &first).await, None);
    }

    #[tokio::test]
    async fn candidate_whose_pod_is_being_deleted_is_skipped() {
        let leaving = ["db-1:3306", "db-2:3306", "db-3:3306"];
        assert_eq!(target(json!({}), "SwitchOver", true, &leaving[..2]).await.as_deref(), Some("db-3:3306"));
        assert_eq!(target(json!({}), "SwitchOver", true, &leaving).await, None);
    }
}
