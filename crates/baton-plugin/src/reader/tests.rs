//! Runs every command on resources whose free-text fields contain line breaks and terminal escape sequences.

use baton_api::v1alpha1::common::Duration;
use baton_client::testing::ApiServer;
use baton_core::{report::prediction::OperatorResponse, testing::snapshot};
use baton_engine::what_if;
use jiff::SignedDuration;
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::{
    Session, Wait, ack, doctor, explain, failover, history,
    logs::{self, Operator, tests::server_with_logs},
    maintenance, pause, report, simulate, status, switchover,
    tests::{degraded, paused, quarantined, session, succeeded},
    topology,
};

const HOSTILE: &str = "x\nFORGED\r\x1b[2J\x1b]0;title\x07\u{9b}31m\u{202e}\ty";
const NO_WAIT: Wait = Wait { wait: false, timeout: None };
const COMMANDS: [&str; 17] = [
    "status",
    "status shop",
    "status -A",
    "topology",
    "explain",
    "doctor",
    "simulate",
    "history",
    "history shop-7",
    "logs",
    "report",
    "ack",
    "pause",
    "resume",
    "maintenance",
    "switchover",
    "failover",
];

/// Appends the hostile text to every free-text field.
fn inject(value: &mut Value) {
    const FREE: &str = "reason message zone region alias environment owner saw domain version place executor detail \
        mysql.baton.dev/pause problems instructions notes";
    let append = |value: &mut Value| {
        if let Value::String(text) = value {
            text.push_str(HOSTILE);
        }
    };
    match value {
        Value::Array(items) => items.iter_mut().for_each(inject),
        Value::Object(fields) => {
            for (name, field) in fields {
                if FREE.split_whitespace().any(|free| free == name) {
                    append(field);
                    field.as_array_mut().into_iter().flatten().for_each(append);
                }
                inject(field);
            }
        }
        _ => {}
    }
}

fn api_server() -> ApiServer {
    let server = server_with_logs();
    let (mut cluster, mut record) = (paused(), succeeded());
    cluster["spec"]["maintenance"][0]["until"] = json!("2030-01-01T00:00:00Z");
    cluster["status"]["analyses"] = degraded()["status"]["analyses"].take();
    cluster["status"]["quarantined"] = quarantined()["status"]["quarantined"].take();
    record["spec"]["cause"]["reason"] = json!("");
    let what = what_if::predict_failure(&simulate::tests::picture(|_| {}), &snapshot::addr("p")).unwrap();
    let mut prognosis =
        json!(OperatorResponse { operator: "baton-a".to_owned(), version: String::new(), leads: true, what });
    [&mut cluster, &mut record, &mut prognosis].into_iter().for_each(inject);
    cluster["spec"]["discovery"]["networks"] = json!(["0.0.0.0/0"]);
    server.put("mysqlclusters", &cluster);
    server.put("mysqlfailovers", &record);
    server.set_proxied(move |_, path| match path.contains("/kill/") {
        true => (200, prognosis.to_string()),
        false => (403, HOSTILE.to_owned()),
    });
    let time = "2026-12-20T10:00:01Z";
    let line =
        json!({ "timestamp": time, "level": "INFO", "message": HOSTILE, "cluster": "prod/shop", "zone": "\x1b[2J" });
    server.set_log("baton", "baton-a", &format!("{time} {line}\n"));
    server.set_log("prod", "shop-7-hook-x", &format!("{time} a\rFORGED\x1b[2J\n"));
    server
}

async fn run(command: &str, session: &mut Session, output: Output, folder: &TempDir) {
    let (cluster, reason, wait) = ("shop".to_owned(), HOSTILE.to_owned(), NO_WAIT);
    let operator = Operator { namespace: None, selector: "app=baton".to_owned() };
    let (since, server) = (SignedDuration::from_hours(1), "db-1".to_owned());
    let ended = match command {
        "status" | "status shop" | "status -A" => {
            let cluster = (command == "status shop").then_some(cluster);
            status::run(session, &status::StatusArgs { cluster, everywhere: command == "status -A", output }).await
        }
        "topology" => topology::run(session, &topology::TopologyArgs { cluster, operator, output }).await,
        "explain" => explain::run(session, "shop", output).await,
        "doctor" => doctor::run(session, None, output).await,
        "simulate" => simulate::kill(session, &simulate::SimulateArgs { cluster, server, operator, output }).await,
        "history" => history::run(session, "shop", output).await,
        "history shop-7" => history::run(session, "shop-7", output).await,
        "logs" => logs::run(session, &logs::LogsArgs { target: cluster, operator, since, follow: false }).await,
        "report" => {
            let to = Some(folder.path().join("report"));
            report::run(session, &report::ReportArgs { cluster, operator, since, anonymise: false, to }).await
        }
        "ack" => ack::run(session, &ack::AckArgs { target: cluster, comment: Some(reason), wait, output }).await,
        "pause" | "resume" => {
            let args = pause::PauseArgs { cluster, paused: command == "pause", reason: Some(reason), wait, output };
            pause::run(session, &args).await
        }
        "maintenance" => {
            let rest = Some((Duration::from_ms(60_000), reason));
            maintenance::run(session, &maintenance::MaintenanceArgs { cluster, server, rest, wait, output }).await
        }
        "switchover" => {
            let (to, max_write_block, not_before, reason) = (None, None, None, Some(reason));
            let args = switchover::SwitchoverArgs {
                cluster,
                from: None,
                to,
                dry_run: false,
                reason,
                max_write_block,
                not_before,
                wait,
                output,
            };
            switchover::run(session, &args).await
        }
        _ => {
            let (candidate, gone) = (None, Vec::new());
            let args = failover::FailoverArgs {
                cluster,
                reason,
                from: None,
                candidate,
                gone,
                skip_hooks: false,
                yes: true,
                wait,
                output,
            };
            failover::run(session, &args).await
        }
    };
    ended.unwrap_or_else(|error| panic!("{command}: {error}"));
}

fn assert_plain(text: &str, what: &str) {
    assert!(!text.is_empty() && printable::is_plain(text), "{what}: {text:?}");
    assert!(!text.lines().any(|line| line.trim_start().starts_with("FORGED")), "{what}:\n{text}");
}

fn has_hostile_string(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains(HOSTILE),
        Value::Array(items) => items.iter().any(has_hostile_string),
        Value::Object(fields) => fields.values().any(has_hostile_string),
        _ => false,
    }
}

#[tokio::test]
async fn text_output_has_no_control_characters_or_forged_lines() {
    for output in [Output::Text, Output::Wide, Output::Name] {
        let mut showing = Vec::new();
        for command in COMMANDS {
            let ((mut session, screen), folder) = (session(&api_server()), TempDir::new().unwrap());
            Box::pin(run(command, &mut session, output, &folder)).await;
            assert_plain(&screen.text(), command);
            showing.extend(screen.text().contains(r"x\nFORGED\r\u{1b}[2J").then_some(command));
            if command == "report" {
                assert_plain(&std::fs::read_to_string(folder.path().join("report/log.txt")).unwrap(), "log.txt");
            }
        }
        for command in ["explain", "doctor", "simulate", "logs", "resume"] {
            assert!(showing.contains(&command), "{command} shows the value escaped: {showing:?}");
        }
    }
}

#[tokio::test]
async fn json_and_yaml_output_is_plain_and_exact() {
    for output in [Output::Json, Output::Yaml] {
        for command in COMMANDS.into_iter().filter(|command| !["logs", "report"].contains(command)) {
            let ((mut session, screen), folder) = (session(&api_server()), TempDir::new().unwrap());
            let notes = crate::tests::Screen::default();
            session.terminal.notes = Box::new(notes.clone());
            Box::pin(run(command, &mut session, output, &folder)).await;
            assert_plain(&(screen.text() + &notes.text()), command);
            let value: Value = match output {
                Output::Json => serde_json::from_str(&screen.text()).unwrap(),
                _ => serde_saphyr::from_str(&screen.text()).unwrap(),
            };
            assert!(has_hostile_string(&value), "{command}: {value}");
            // The other commands print resources.
            if ["doctor", "explain", "simulate"].contains(&command) {
                crate::tests::assert_released_keys(command, &value);
            }
        }
    }
}

#[tokio::test]
async fn values_are_written_back_unescaped() {
    let server = api_server();
    Box::pin(run("maintenance", &mut session(&server).0, Output::Text, &TempDir::new().unwrap())).await;
    let stored = server.object("mysqlclusters", "prod", "shop").unwrap();
    let entries = stored["spec"]["maintenance"].as_array().unwrap();
    assert!(entries.len() > 1 && entries.iter().all(|entry| has_hostile_string(&entry["reason"])), "{entries:?}");
}

#[tokio::test]
async fn api_server_selects_the_records_of_a_cluster() {
    let (server, queries) = (crate::tests::with(&degraded()), tokio::sync::watch::Sender::new(Vec::new()));
    let (inner, seen) = (server.client(), queries.clone());
    let service = tower::service_fn(move |request| {
        let inner = inner.clone();
        async move { inner.send(request).await }
    });
    let service = tower::ServiceExt::map_request(service, move |request: http::Request<kube::client::Body>| {
        seen.send_modify(|all| all.push(request.uri().query().unwrap_or_default().to_owned()));
        request
    });
    let api =
        Api::namespaced_with(kube::Client::new(service, "prod"), "prod", &ApiResource::erase::<MysqlFailover>(&()));
    server.put("mysqlfailovers", &succeeded());
    assert_eq!(list_of(api, "shop").await.unwrap().len(), 1);
    assert_eq!(*queries.borrow(), ["&fieldSelector=spec.clusterName%3Dshop"]);
}
