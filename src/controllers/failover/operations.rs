//! Converts `MysqlOperation` objects to requests for the engine, and writes their status.

use baton_client::records::{seen::seen, translate::step_of};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{Api, Client, ResourceExt};

use super::records::{pods::KnownPods, update_error};
use crate::{
    core::maintain::operation::{Kept, Operation, Phase, Report},
    engine::ports::JournalError,
    k8s::{
        conditions,
        deadline::CALL,
        restored,
        status::{UpdateError, update},
    },
    v1alpha1::{
        MysqlFailover, MysqlOperation, MysqlOperationStatus,
        mysql_operation::{KeptStatus, OperationPhase},
    },
};

pub(crate) use baton_client::render::operation::wanted;

/// Longest message in a `MysqlOperation` status, in bytes.
const MESSAGE_LEN_MAX: usize = 1024;

/// Returns the unfinished operations of `cluster`, oldest first.
pub(crate) fn open(operations: &[MysqlOperation], records: &[MysqlFailover], cluster: &str) -> Vec<Operation> {
    let mut open: Vec<_> =
        operations.iter().filter(|object| object.spec.cluster_name == cluster && !is_finished(object)).collect();
    open.sort_by_key(|object| (object.creation_timestamp().map(|time| time.0), object.name_any()));
    open.into_iter().map(|object| operation(object, records)).collect()
}

fn phase(object: &MysqlOperation) -> Option<OperationPhase> {
    object.status.as_ref()?.phase
}

fn is_finished(object: &MysqlOperation) -> bool {
    phase(object).is_some_and(|phase| phase != OperationPhase::Running)
}

/// Returns the finished operations of `cluster`, each with its conditions.
pub(crate) fn finished_operations<'a>(
    operations: &'a [MysqlOperation],
    cluster: &str,
) -> Vec<(&'a MysqlOperation, &'a [Condition])> {
    let own = operations.iter().filter(|object| object.spec.cluster_name == cluster && is_finished(object));
    own.filter_map(|object| Some((object, object.status.as_ref()?.conditions.as_slice()))).collect()
}

fn operation(object: &MysqlOperation, records: &[MysqlFailover]) -> Operation {
    let begun = phase(object).is_some();
    let kept = object.status.as_ref().and_then(|status| status.kept.as_ref());
    let seen = seen(object, object.spec.expected.as_ref(), (&object.spec.cluster_name, records));
    Operation {
        name: object.name_any(),
        uid: object.uid().unwrap_or_default(),
        wanted: restored::refusal(object).or_else(|| seen.clone().err()).map_or_else(|| wanted(&object.spec), Err),
        begun,
        seen: seen.unwrap_or_default(),
        kept: kept.and_then(|kept| Some(Kept { uuid: kept.server_uuid.clone(), gtids: kept.gtids.parse().ok()? })),
    }
}

fn render_status(object: &MysqlOperation, report: &Report) -> MysqlOperationStatus {
    let (phase, succeeded) = match report.phase {
        Phase::Running => (OperationPhase::Running, None),
        Phase::Succeeded => (OperationPhase::Succeeded, Some(true)),
        Phase::Failed => (OperationPhase::Failed, Some(false)),
        Phase::Refused => (OperationPhase::Refused, Some(false)),
    };
    let before = object.status.clone().unwrap_or_default();
    let message = conditions::cut(&report.message, MESSAGE_LEN_MAX);
    let wanted = conditions::once(&phase, succeeded, message);
    let kept = |kept: &Kept| KeptStatus { server_uuid: kept.uuid.clone(), gtids: kept.gtids.to_string() };
    MysqlOperationStatus {
        observed_generation: object.metadata.generation,
        phase: Some(phase),
        message: Some(message.to_owned()).filter(|message| !message.is_empty()),
        kept: report.kept.as_ref().map(kept).or(before.kept),
        pods: before.pods,
        steps: before.steps.into_iter().chain(report.steps.iter().map(step_of)).collect(),
        conditions: conditions::render(&before.conditions, &wanted, object.metadata.generation, Timestamp::now()),
    }
}

/// Writes the status of `MysqlOperation` objects.
#[derive(Debug, Clone)]
pub(crate) struct Operations {
    api: Api<MysqlOperation>,
    pods: KnownPods,
}

impl Operations {
    /// Creates the client for one namespace.
    pub(crate) fn new(client: &Client, namespace: &str) -> Self {
        Self { api: Api::namespaced(client.clone(), namespace), pods: KnownPods::default() }
    }

    /// Makes this client store the names in `pods` with the first progress of an operation.
    pub(crate) fn with_pods(self, pods: KnownPods) -> Self {
        Self { pods, ..self }
    }

    /// Writes the progress of an operation to its status.
    ///
    /// # Errors
    /// [`JournalError::Lost`] if the operation has finished or was deleted, or if the API server rejects the write.
    /// [`JournalError::Unavailable`] if it is unknown whether the write took effect.
    pub(crate) async fn report(&self, report: &Report) -> Result<(), JournalError> {
        let name = &report.name;
        let change = |object: &MysqlOperation| {
            if is_finished(object) || object.uid().as_ref() != Some(&report.uid) {
                return Err(JournalError::Lost(format!("MysqlOperation {name} has finished or was deleted")));
            }
            let mut status = render_status(object, report);
            if status.pods.is_empty() {
                status.pods = self.pods.of(object.spec.source.iter().chain([&object.spec.server]));
            }
            Ok(Some(status))
        };
        match update(&self.api, name, CALL, change).await {
            // The API server rejected the write, and would reject a retry too.
            Err(UpdateError::Write(error)) if error.is_refusal() && !error.is_conflict() => {
                Err(JournalError::Lost(error.to_string()))
            }
            updated => updated.map(drop).map_err(|error| update_error("MysqlOperation", name, error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        core::model::policy::ServerFacts,
        testing::{api_server::ApiServer, snapshot::addr},
    };

    #[tokio::test]
    async fn operation_keeps_the_name_of_the_pod_on_which_it_began() {
        let (server, pods) = (ApiServer::new(), KnownPods::default());
        let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlOperation",
            "metadata": { "name": "stop", "namespace": "prod" },
            "spec": { "clusterName": "shop", "action": "StopReplica", "server": "r1:3306" } });
        server.put("mysqloperations", &object);
        let stored = || server.object("mysqloperations", "prod", "stop").unwrap();
        let operations = Operations::new(&server.client(), "prod").with_pods(pods.clone());
        for (pod, phase) in [("shop-3", Phase::Running), ("shop-4", Phase::Succeeded)] {
            let facts = ServerFacts { pod_name: Some(pod.to_owned()), ..ServerFacts::default() };
            pods.update(&[(addr("r1"), facts)].into(), |_| false);
            let (name, uid) = ("stop".to_owned(), stored()["metadata"]["uid"].as_str().unwrap().to_owned());
            let report = Report { name, uid, phase, message: String::new(), steps: Vec::new(), kept: None };
            operations.report(&report).await.unwrap();
            assert_eq!(stored()["status"]["pods"], json!({ "r1:3306": "shop-3" }));
        }
    }
}
