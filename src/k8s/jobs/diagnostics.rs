//! Reads the diagnostics of a Job: its pod's termination message and log, the reason why the pod does not start, or the
//! reason why no pod was created.

use futures::AsyncReadExt;
use k8s_openapi::api::core::v1::{Container, ContainerState, ContainerStatus, Event, Pod};
use kube::{
    Api, ResourceExt,
    api::{ListParams, LogParams},
};

use super::{BUDGET, Jobs, cut, within};

/// Longest message that is returned, in characters. The end of a program's output is kept, because that is where the
/// error is.
const MESSAGE_LEN_MAX: usize = 512;
/// Path of the container's termination message. Kubernetes copies the file to the pod's status, and Baton copies it
/// from there to the hook run's status in the MysqlFailover record.
pub(crate) const TERMINATION_LOG: &str = "/dev/termination-log";
/// Limits for reading a log: the number of trailing lines, and the number of bytes in case the lines are long.
const LOG_MAX: (i64, i64) = (10, 262_144);

/// Result of the newest pod of a Job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PodResult {
    /// The pod has succeeded. The Job's status shows that about a second later.
    pub succeeded: bool,
    /// The pod's termination message if it wrote one, otherwise the reason why it failed or does not start.
    pub said: Option<String>,
    /// The container whose log has more output.
    pub log: Option<Log>,
}

/// Reference to the log of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Log {
    pod: String,
    container: String,
}

impl Jobs {
    /// Returns the newest pod of the Job with this UID. If the Job has no pod, returns `Err` with the
    /// last reason why one could not be created, however old that is. Returns `None` if neither is available.
    ///
    /// Pods are selected by the Job's UID, because its name is predictable and any pod could be labeled with it.
    pub(crate) async fn newest_pod(&self, namespace: &str, uid: &str) -> Option<Result<Pod, String>> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let params = ListParams::default().labels(&format!("batch.kubernetes.io/controller-uid={uid}"));
        let pods = within(BUDGET, "list the Job's pods", api.list(&params)).await.ok()?.items;
        match pods.into_iter().max_by_key(|pod| pod.creation_timestamp().map(|time| time.0)) {
            Some(pod) => Some(Ok(pod)),
            None => self.create_failure(namespace, uid).await.map(Err),
        }
    }

    /// Reads the end of a log. Returns `None` if the log is empty, the request fails, or Baton lacks permission.
    pub async fn read(&self, namespace: &str, log: &Log) -> Option<String> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let (lines, bytes) = (Some(LOG_MAX.0), Some(LOG_MAX.1));
        let container = Some(log.container.clone());
        let params = LogParams { container, tail_lines: lines, limit_bytes: bytes, ..LogParams::default() };
        let read = async {
            let mut text = Vec::new();
            let mut stream = std::pin::pin!(api.log_stream(&log.pod, &params).await?);
            // If the stream breaks off, keep the text received so far.
            stream.read_to_end(&mut text).await.ok();
            Ok(text)
        };
        let text = within(BUDGET, "read the pod's log", read).await.ok()?;
        tail(&String::from_utf8_lossy(&text))
    }

    /// Returns the message of the Job's newest `FailedCreate` Event, caused for example by a quota, a missing
    /// ServiceAccount or the Pod Security Standard. The Job's status does not show this.
    async fn create_failure(&self, namespace: &str, uid: &str) -> Option<String> {
        let api: Api<Event> = Api::namespaced(self.client.clone(), namespace);
        let params = ListParams::default().fields(&format!("involvedObject.uid={uid},reason=FailedCreate"));
        let events = within(BUDGET, "list the Job's Events", api.list(&params)).await.ok()?.items;
        let newest = events.into_iter().max_by_key(|event| event.last_timestamp.as_ref().map(|time| time.0))?;
        // Keep the start of the message: unlike program output, an Event gives the reason first.
        newest.message.map(|message| cut(&message, MESSAGE_LEN_MAX).to_owned())
    }
}

/// Returns the container that does the work. A webhook may have put a sidecar first, but that lacks Baton's variables.
fn own_container(pod: &Pod) -> Option<&Container> {
    let containers = &pod.spec.as_ref()?.containers;
    let is_batons = |name: &str| matches!(name, "BATON_HOOK" | "BATON_MANAGER_TLS");
    let has_variables = |container: &&Container| container.env.iter().flatten().any(|it| is_batons(&it.name));
    let named = containers.iter().find(|container| container.name == "hook");
    named.or_else(|| containers.iter().find(has_variables)).or(containers.first())
}

/// Returns the exit code of a pod's own container once that has ended, whether or not a sidecar still runs. Another
/// container that has already failed still fails the pod.
pub(crate) fn exit_code(pod: &Pod) -> Option<i32> {
    let (own, statuses) = (own_container(pod)?, pod.status.as_ref()?.container_statuses.as_ref()?);
    let code = |status: &ContainerStatus| Some(status.state.as_ref()?.terminated.as_ref()?.exit_code);
    let own = code(statuses.iter().find(|status| status.name == own.name)?)?;
    statuses.iter().filter_map(code).find(|code| own == 0 && *code != 0).or(Some(own))
}

/// Checks whether a pod's own container has ended while another container still runs.
pub(crate) fn has_only_sidecars(pod: &Pod) -> bool {
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    exit_code(pod).is_some() && statuses.flat_map(|status| &status.state).any(|state| state.running.is_some())
}

pub(crate) fn pod_result(pod: &Pod) -> PodResult {
    let succeeded = pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Succeeded"));
    let (succeeded, container) = (succeeded || exit_code(pod) == Some(0), own_container(pod));
    let log = container.map(|container| Log { pod: pod.name_any(), container: container.name.clone() });
    PodResult { succeeded, said: pod_message(pod, succeeded), log }
}

fn pod_message(pod: &Pod, succeeded: bool) -> Option<String> {
    let status = pod.status.as_ref()?;
    let containers =
        status.container_statuses.iter().chain(status.init_container_statuses.iter().filter(|_| !succeeded));
    let states = containers.flatten().filter_map(|container| container.state.as_ref());
    let message_of = |state: &ContainerState| {
        // Ignore `ContainerStatusUnknown`. The kubelet eventually reports it for a container that never started, and
        // its message only says that the container cannot be found.
        let found = |reason: Option<&str>| reason != Some("ContainerStatusUnknown");
        let ended = state.terminated.as_ref();
        let ended = ended.filter(|ended| (ended.exit_code == 0) == succeeded && found(ended.reason.as_deref()));
        let last = ended.and_then(|ended| ended.message.clone());
        let waits = state
            .waiting
            .as_ref()
            .filter(|waits| !matches!(waits.reason.as_deref(), Some("ContainerCreating" | "PodInitializing")));
        let why = waits.and_then(|waits| waits.message.clone().or(waits.reason.clone()));
        last.or(why)
    };
    let unscheduled = || {
        let mut conditions = status.conditions.iter().flatten();
        conditions.find(|one| one.type_ == "PodScheduled" && one.status == "False")?.message.clone()
    };
    tail(&states.filter_map(message_of).next().or_else(unscheduled)?)
}

pub(crate) fn tail(text: &str) -> Option<String> {
    let text = text.trim();
    let skip = text.chars().count().saturating_sub(MESSAGE_LEN_MAX);
    Some(text.chars().skip(skip).collect()).filter(|text: &String| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a pod with one container in the given state.
    fn pod(phase: &str, state: &serde_json::Value) -> Pod {
        let status =
            json!({ "name": "x", "image": "i", "imageID": "", "ready": false, "restartCount": 0, "state": state });
        serde_json::from_value(json!({ "status": { "phase": phase, "containerStatuses": [status] } })).unwrap()
    }

    #[test]
    fn succeeded_pod_reports_its_termination_message() {
        let ended = |message: &str| pod("Succeeded", &json!({ "terminated": { "exitCode": 0, "message": message } }));
        assert_eq!(
            pod_result(&ended("ticket 42\n")),
            PodResult { succeeded: true, said: Some("ticket 42".to_owned()), log: None }
        );
        assert_eq!(pod_result(&ended("")), PodResult { succeeded: true, said: None, log: None });
        let long = pod_result(&ended(&"x".repeat(5000))).said.unwrap();
        assert_eq!(long.len(), MESSAGE_LEN_MAX);
    }

    #[test]
    fn pod_reports_why_it_failed_or_does_not_start() {
        let message = |pod: &Pod| pod_result(pod).said;
        let ended =
            |code: i32| pod("Failed", &json!({ "terminated": { "exitCode": code, "message": "no such host\n" } }));
        assert_eq!(message(&ended(1)).as_deref(), Some("no such host"));
        assert_eq!(message(&ended(0)), None, "another container has failed");
        let lost = json!({ "exitCode": 137, "reason": "ContainerStatusUnknown", "message": "could not be located" });
        assert_eq!(message(&pod("Failed", &json!({ "terminated": lost }))), None);
        let pull = json!({ "waiting": { "reason": "ImagePullBackOff", "message": "Back-off pulling image \"x\"" } });
        assert_eq!(message(&pod("Pending", &pull)).as_deref(), Some("Back-off pulling image \"x\""));
        assert_eq!(message(&pod("Pending", &json!({ "waiting": { "reason": "ContainerCreating" } }))), None);
        let conditions = json!([{ "type": "PodScheduled", "status": "False", "message": "no node fits" }]);
        let waits = serde_json::from_value(json!({ "status": { "conditions": conditions } })).unwrap();
        assert_eq!(message(&waits).as_deref(), Some("no node fits"));
    }
}
