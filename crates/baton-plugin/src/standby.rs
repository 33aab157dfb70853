//! `kubectl baton promote`, `demote` and `recopy`: change the role of a cluster that has a source, and print the progress.
//! `check-import` prints the result of an import's check.

use std::cell::RefCell;

use baton_api::v1alpha1::{
    MysqlCluster,
    mysql_cluster::standby::{ANNOTATION_RECOPY, Phase, Role, STANDBY_READY, StandbyStatus},
};
use baton_client::render::{
    cluster::{condition, holds},
    command, instances,
};
use serde_json::{Value, json};

use super::{
    CommandOutcome, Output, PluginError, Session, Wait,
    follow::{FollowOptions, Progress, follow},
    rollout::annotate,
    spec::{self, Change},
};

/// The reasons of `StandbyReady` that waiting does not resolve.
const HOPELESS: [&str; 5] = ["Diverged", "FellBehind", "WrongSource", "SourceTooNew", "DataDiffers"];

/// The arguments of `kubectl baton promote`.
#[derive(Debug)]
pub(crate) struct PromoteArgs {
    pub(crate) cluster: String,
    /// Whether to promote without the source.
    pub(crate) accept_data_loss: bool,
    /// Whether the user declares the writers of an import's source stopped.
    pub(crate) writers_stopped: bool,
    /// Whether to skip the confirmation prompt.
    pub(crate) yes: bool,
    pub(crate) wait: Wait,
}

/// Returns the field of the spec that has the cluster's source, and its status.
async fn read(session: &Session, name: &str) -> Result<(&'static str, StandbyStatus), PluginError> {
    let cluster: MysqlCluster = session.access.get(name).await?;
    let field = cluster.spec.standby.map(|_| "standby").or(cluster.spec.import.map(|_| "import"));
    let field = field.ok_or_else(|| PluginError::Usage(format!("{name} has neither spec.standby nor spec.import")))?;
    let status = cluster.status.and_then(|status| status.standby);
    Ok((
        field,
        status.ok_or_else(|| PluginError::Usage(format!("the operator has not set status.standby of {name} yet")))?,
    ))
}

pub(crate) async fn promote(session: &mut Session, args: &PromoteArgs) -> Result<CommandOutcome, PluginError> {
    let name = &args.cluster;
    let (field, status) = read(session, name).await?;
    // A side that asks for the primary role is `Demoting` while it may have been replaced during an outage.
    let wants_primary =
        session.access.get::<MysqlCluster>(name).await?.spec.standby.is_some_and(|it| it.role == Role::Primary);
    let holds_term = status.phase == Phase::Primary || status.phase == Phase::Demoting && !wants_primary;
    let forces = args.accept_data_loss && !holds_term;
    if forces && status.phase == Phase::Copying {
        return Err(PluginError::Usage(format!("{name} has no data yet, so it cannot be promoted without its source")));
    }
    if args.writers_stopped && field != "import" {
        return Err(PluginError::Usage(format!("{name} is a standby; --writers-stopped is only for an import")));
    }
    if !status.findings.is_empty() {
        session.notes(&findings(&status))?;
    }
    let loss = status.would_lose.as_deref().unwrap_or("an unknown number of commits");
    let question =
        format!("Promote {name} without its source? This loses {loss}, and any that the source still accepts.");
    if forces && !args.yes && !confirm(session, (name, &status), &question).await? {
        session.note("canceled; nothing was changed")?;
        return Ok(CommandOutcome::Refused);
    }
    let value = match field {
        "import" => {
            let declared = args.writers_stopped.then_some(true);
            json!({ "promote": true, "acceptDataLoss": forces.then_some(true), "writersStopped": declared })
        }
        _ => json!({ "role": "Primary", "acceptDataLoss": forces.then_some(status.term) }),
    };
    set(session, name, field, value, &format!("requested the promotion of {name}")).await?;
    let is_done = |cluster: &MysqlCluster, phase| phase == Phase::Primary && holds(cluster, "Writable");
    wait_for(session, name, args.wait, !forces, is_done).await
}

/// Waits for the check of an import, and prints its findings and obstacles.
pub(crate) async fn check(session: &mut Session, name: &str, wait: Wait) -> Result<CommandOutcome, PluginError> {
    let access = session.access.clone();
    if access.get::<MysqlCluster>(name).await?.spec.import.is_none() {
        return Err(PluginError::Usage(format!(
            "{name} has no spec.import; create the cluster with spec.import.dryRun"
        )));
    }
    let poll = || async { Ok(check_result(&access.get(name).await?)) };
    follow(session, FollowOptions { wait, to_stderr: false, detach_hint: "the check continues" }, poll).await
}

fn check_result(cluster: &MysqlCluster) -> Progress {
    let current = condition(cluster, STANDBY_READY).filter(|it| it.observed_generation >= cluster.metadata.generation);
    let Some((ready, status)) = current.zip(cluster.status.as_ref().and_then(|it| it.standby.as_ref())) else {
        return Progress { lines: Vec::new(), ended: None };
    };
    let ended = match (status.phase, ready.reason.as_str()) {
        (Phase::Copying, "Copying") => return Progress { lines: Vec::new(), ended: None },
        (Phase::Copying, "DryRun") => CommandOutcome::Done,
        (Phase::Copying, _) => CommandOutcome::Failed,
        _ => CommandOutcome::Done,
    };
    let lines = findings(status).lines().chain([ready.message.as_str()]).map(str::to_owned).collect();
    Progress { lines, ended: Some(ended) }
}

fn findings(status: &StandbyStatus) -> String {
    let lines = String::from_iter(status.findings.iter().map(|finding| ["  - ", finding, "\n"].concat()));
    if lines.is_empty() { lines } else { format!("Findings of the import's check:\n{lines}") }
}

pub(crate) async fn demote(session: &mut Session, name: &str, wait: Wait) -> Result<CommandOutcome, PluginError> {
    if read(session, name).await?.0 != "standby" {
        return Err(PluginError::Usage(format!(
            "{name} is an import; only a cluster with spec.standby can be demoted"
        )));
    }
    let value = json!({ "role": "Standby", "acceptDataLoss": null });
    set(session, name, "standby", value, &format!("requested the demotion of {name}")).await?;
    wait_for(session, name, wait, false, |_, phase| matches!(phase, Phase::Standby | Phase::Copying)).await
}

pub(crate) async fn recopy(session: &mut Session, name: &str, yes: bool) -> Result<CommandOutcome, PluginError> {
    let (_, status) = read(session, name).await?;
    if !matches!(status.phase, Phase::Standby | Phase::Promoting) {
        return Err(PluginError::Usage(format!(
            "{name} is {:?}; only a standby can copy its source again",
            status.phase
        )));
    }
    let question =
        format!("Replace all instances of {name}? It serves no reads during the copy. Its claims are retained.");
    if !yes && !confirm(session, (name, &status), &question).await? {
        session.note("canceled; nothing was changed")?;
        return Ok(CommandOutcome::Refused);
    }
    annotate(session, name, ANNOTATION_RECOPY).await?;
    let status = command(&session.access.namespace, &format!("status {name}"));
    session.print(&format!(
        "requested a new copy, which starts when the source is a readable primary; follow it with {status}"
    ))?;
    Ok(CommandOutcome::Done)
}

/// Asks for confirmation. Fails if the side has changed its role or its term while the prompt was open.
async fn confirm(
    session: &Session,
    (name, shown): (&str, &StandbyStatus),
    question: &str,
) -> Result<bool, PluginError> {
    let hint = "cannot ask for confirmation without a terminal; pass --yes";
    if !(session.terminal.confirm)(question).ok_or_else(|| PluginError::Usage(hint.to_owned()))? {
        return Ok(false);
    }
    let (_, StandbyStatus { phase, term, .. }) = read(session, name).await?;
    match (phase, term) == (shown.phase, shown.term) {
        true => Ok(true),
        false => Err(PluginError::Usage(format!(
            "{name} has changed while the prompt was open, and is now {phase:?} in term {term}; nothing was requested"
        ))),
    }
}

async fn set(session: &mut Session, cluster: &str, field: &str, value: Value, done: &str) -> Result<(), PluginError> {
    let change = Change {
        cluster,
        field,
        pause: None,
        done,
        wait: Wait { wait: false, timeout: None },
        output: Output::default(),
    };
    spec::change(session, change, |_| Ok(value.clone())).await.map(drop)
}

/// Prints each change of the phase and of its condition until `is_done`. With `gives_up`, also ends at a hopeless reason.
async fn wait_for(
    session: &mut Session,
    name: &str,
    wait: Wait,
    gives_up: bool,
    is_done: impl Fn(&MysqlCluster, Phase) -> bool,
) -> Result<CommandOutcome, PluginError> {
    if !wait.wait {
        return Ok(CommandOutcome::Done);
    }
    let status = command(&session.access.namespace, &format!("status {name}"));
    let detach_hint = &format!("the request stays in the spec; follow it with {status}");
    let (access, now, last) = (session.access.clone(), session.terminal.now, RefCell::new(String::new()));
    let poll = || async {
        let cluster: MysqlCluster = access.get(name).await?;
        let current =
            condition(&cluster, STANDBY_READY).filter(|it| it.observed_generation >= cluster.metadata.generation);
        let (line, ended) = match current.zip(cluster.status.as_ref().and_then(|it| it.standby.as_ref())) {
            None => ("waiting for the operator".to_owned(), None),
            Some((_, it)) if is_done(&cluster, it.phase) => {
                (format!("{name} is {:?} in term {}", it.phase, it.term), Some(CommandOutcome::Done))
            }
            Some((_, it)) if it.phase == Phase::Primary => ("making the primary writable".to_owned(), None),
            Some((ready, it)) => {
                let fails = gives_up && HOPELESS.contains(&ready.reason.as_str());
                (format!("{:?}: {}", it.phase, ready.message), fails.then_some(CommandOutcome::Failed))
            }
        };
        let line = (last.replace(line.clone()) != line).then(|| format!("{}  {line}", now().strftime("%H:%M:%SZ")));
        Ok(Progress { lines: line.into_iter().collect(), ended })
    };
    follow(session, FollowOptions { wait, to_stderr: false, detach_hint }, poll).await
}

/// Formats `status.standby` for `kubectl baton status`.
pub(super) fn summary(cluster: &MysqlCluster) -> String {
    let Some((role, fields)) = instances::side(cluster) else { return String::new() };
    let lines = fields.into_iter().map(|(label, value)| ["  ", label, ": ", &value, "\n"].concat());
    let findings = cluster.status.iter().flat_map(|status| &status.standby).map(findings);
    format!("Side: {role}\n{}", String::from_iter(lines.chain(findings)))
}

#[cfg(test)]
mod tests {
    use baton_client::testing::ApiServer;

    use super::*;
    use crate::tests::{managed, session, with};

    const NO_WAIT: Wait = Wait { wait: false, timeout: None };

    fn side(phase: &str) -> ApiServer {
        let mut object = managed();
        object["spec"]["standby"] = json!({ "role": "Standby", "server": { "host": "east", "secretName": "link" } });
        object["status"]["standby"] = json!({ "phase": phase, "term": 4, "id": "u", "holder": "east" });
        with(&object)
    }

    fn request(server: &ApiServer) -> Value {
        let spec = &server.object("mysqlclusters", "prod", "shop").unwrap()["spec"]["standby"];
        json!([spec["role"], spec["acceptDataLoss"]])
    }

    async fn force(server: &ApiServer, yes: bool) -> Result<CommandOutcome, PluginError> {
        let args = PromoteArgs {
            cluster: "shop".to_owned(),
            accept_data_loss: true,
            writers_stopped: false,
            yes,
            wait: NO_WAIT,
        };
        promote(&mut session(server).0, &args).await
    }

    #[tokio::test]
    async fn loss_is_accepted_only_after_a_confirmation_and_for_the_current_term() {
        let server = side("Standby");
        assert!(force(&server, false).await.unwrap_err().to_string().contains("--yes"));
        assert_eq!(request(&server), json!(["Standby", null]));
        force(&server, true).await.unwrap();
        assert_eq!(request(&server), json!(["Primary", 4]));
        demote(&mut session(&server).0, "shop", NO_WAIT).await.unwrap();
        assert_eq!(request(&server), json!(["Standby", null]));
    }

    #[tokio::test]
    async fn accepted_loss_ends_the_wait_after_an_outage_but_is_not_left_behind_by_a_reverted_demotion() {
        let server = side("Demoting");
        for accepted in [json!(null), json!(4)] {
            force(&server, true).await.unwrap();
            assert_eq!(request(&server), json!(["Primary", accepted]));
        }
    }

    #[tokio::test]
    async fn confirmation_is_void_if_the_side_has_changed_meanwhile() {
        let server = side("Standby");
        let (mut session, _) = session(&server);
        session.terminal.confirm = |_| Some(true);
        let (_, shown) = read(&session, "shop").await.unwrap();
        assert!(confirm(&session, ("shop", &shown), "").await.unwrap());
        let earlier = StandbyStatus { term: 3, ..shown };
        assert!(confirm(&session, ("shop", &earlier), "").await.unwrap_err().to_string().contains("in term 4"));
    }

    #[tokio::test]
    async fn command_that_does_not_fit_the_phase_accepts_no_loss() {
        assert!(force(&side("Copying"), true).await.unwrap_err().to_string().contains("no data yet"));
        let server = side("Primary");
        force(&server, true).await.unwrap();
        assert_eq!(request(&server), json!(["Primary", null]));
        assert!(
            recopy(&mut session(&server).0, "shop", true).await.unwrap_err().to_string().contains("only a standby")
        );
    }

    #[tokio::test]
    async fn declaration_is_only_for_an_import_and_accepts_no_loss() {
        let args = PromoteArgs {
            cluster: "shop".to_owned(),
            accept_data_loss: false,
            writers_stopped: true,
            yes: false,
            wait: NO_WAIT,
        };
        assert!(promote(&mut session(&side("Standby")).0, &args).await.unwrap_err().to_string().contains("an import"));
        let mut object = managed();
        object["spec"]["import"] = json!({ "host": "rds", "secretName": "rds" });
        object["status"]["standby"] = json!({ "phase": "Standby", "term": 1, "id": "u" });
        let server = with(&object);
        promote(&mut session(&server).0, &args).await.unwrap();
        let spec = &server.object("mysqlclusters", "prod", "shop").unwrap()["spec"]["import"];
        assert_eq!(json!([spec["promote"], spec["writersStopped"], spec["acceptDataLoss"]]), json!([true, true, null]));
    }

    #[test]
    fn check_ends_with_the_findings_and_fails_only_on_an_obstacle() {
        let result = |reason: &str| {
            let mut object = managed();
            object["status"]["standby"] = json!({ "phase": "Copying", "term": 1, "id": "u", "findings": ["3 tables"] });
            object["status"]["conditions"] = json!([{ "type": STANDBY_READY, "status": "False", "reason": reason,
                "message": "verdict", "lastTransitionTime": "2026-01-01T00:00:00Z", "observedGeneration": 99 }]);
            let Progress { lines, ended } = check_result(&serde_json::from_value(object).unwrap());
            (lines.join("|"), ended)
        };
        let text = "Findings of the import's check:|  - 3 tables|verdict".to_owned();
        assert_eq!(result("Copying"), (String::new(), None));
        assert_eq!(result("DryRun"), (text.clone(), Some(CommandOutcome::Done)));
        assert_eq!(result("CopyFailed"), (text, Some(CommandOutcome::Failed)));
    }
}
