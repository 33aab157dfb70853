//! Tests of forced failovers that users request by creating a `MysqlFailover`.

use super::*;

/// Creates a `MysqlFailover` as a user would.
fn ask(server: &ApiServer, name: &str) {
    server.put(
        "mysqlfailovers",
        &json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
            "metadata": { "name": name, "namespace": "default" },
            "spec": { "clusterName": "shop", "cause": { "analysis": "Forced", "reason": "a drill" }, "candidate": "db-2:3306" },
        }),
    );
}

fn forced(name: &str, executor: &str) -> Recovery {
    Recovery {
        record: name.to_owned(),
        cause: Cause { analysis: "Forced".to_owned(), server: addr("db-1:3306"), reason: "a drill".to_owned() },
        candidate: Some(addr("db-2:3306")),
        ..recovery(7, executor)
    }
}

#[tokio::test]
async fn user_created_failover_becomes_the_record_under_any_name() {
    let server = server();
    ask(&server, "drill");
    records(&server).begin(&forced("drill", "a")).await.unwrap();
    assert_eq!(read_back(&all(&server).await[0]), forced("drill", "a"));
    assert_eq!((all(&server).await.len(), epoch_of(&server)), (1, 7));
    let cluster = server.object("mysqlclusters", "default", "shop").unwrap();
    assert_eq!(cluster["status"]["lastFailover"]["record"], "drill");
    let taken = records(&server).claim("drill", "b", None).await.unwrap();
    assert_eq!((taken.executor.as_str(), taken.candidate), ("b", Some(addr("db-2:3306"))));
}

#[tokio::test]
async fn request_that_loses_the_epoch_is_refused_and_blocks_no_recovery() {
    let server = server();
    ask(&server, "drill");
    // The request's status is written, but raising the epoch fails. Another recovery then takes that epoch.
    server.set_faults(|call| {
        let swap = call.resource == "mysqlclusters" && call.verb == Verb::Replace;
        swap.then_some(Fault::Refuse(503))
    });
    records(&server).begin(&forced("drill", "a")).await.unwrap_err();
    server.clear_faults();
    records(&server).begin(&recovery(7, "b")).await.unwrap();
    let left = records(&server).claim("drill", "c", None).await.unwrap();
    assert_eq!(left.phase, Phase::Refused);
    let found = history(&all(&server).await, "shop", Timestamp::now());
    assert_eq!(found.unfinished.as_deref(), Some("shop-7"));
    assert_eq!(server.object("mysqlfailovers", "default", "drill").unwrap()["status"]["phase"], "Refused");
}

#[tokio::test]
async fn refusal_is_written_once_and_never_overwrites_a_started_recovery() {
    let server = server();
    ask(&server, "drill");
    for _ in 0..2 {
        records(&server).refuse("drill", "db-2:3306 is no server of this cluster").await.unwrap();
    }
    assert_eq!(server.writes().len(), 1);
    let status = server.object("mysqlfailovers", "default", "drill").unwrap()["status"].clone();
    assert_eq!((status["phase"].as_str(), status["conditions"][2]["status"].as_str()), (Some("Refused"), Some("True")));
    let found = history(&all(&server).await, "shop", Timestamp::now());
    assert_eq!((found.requests.len(), found.unreadable.len(), found.unfinished), (0, 0, None));
    let begun = records(&server).begin(&forced("drill", "a")).await;
    assert!(matches!(begun, Err(JournalError::Lost(_))), "{begun:?}");
    assert_eq!(epoch_of(&server), 6);
    records(&server).begin(&recovery(7, "a")).await.unwrap();
    records(&server).refuse("shop-7", "no").await.unwrap();
    assert_eq!(server.object("mysqlfailovers", "default", "shop-7").unwrap()["status"]["phase"], "Pending");
    records(&server).refuse("gone", "no").await.unwrap();
}

#[tokio::test]
async fn invalid_failover_requests_report_their_problem() {
    let server = server();
    for (name, cause, candidate) in [
        ("one", json!({ "analysis": "Forced", "reason": "r", "server": "db-1:99999" }), "db-2:3306"),
        ("two", json!({ "analysis": "DeadPrimary", "server": "db-1:3306" }), "db-2:3306"),
    ] {
        server.put(
            "mysqlfailovers",
            &json!({
                "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover",
                "metadata": { "name": name, "namespace": "default" },
                "spec": { "clusterName": "shop", "cause": cause, "candidate": candidate },
            }),
        );
    }
    let requests = history(&all(&server).await, "shop", Timestamp::now()).requests;
    let problems: Vec<_> = requests.iter().map(|request| request.problem.clone().unwrap_or_default().1).collect();
    assert!(problems[0].contains("spec.cause.server: port"), "{problems:?}");
    assert!(problems[1].contains("only Baton can start"), "{problems:?}");
}

#[tokio::test]
async fn gone_servers_of_a_forced_failover_are_parsed_and_validated() {
    for (gone, read, problem) in [("db-3:3306", vec![addr("db-3:3306")], ""), ("db-3", vec![], "goneServers: port")] {
        let server = server();
        ask(&server, "drill");
        let mut object = server.object("mysqlfailovers", "default", "drill").unwrap();
        object["spec"]["goneServers"] = json!([gone]);
        server.put("mysqlfailovers", &object);
        let asked = history(&all(&server).await, "shop", Timestamp::now()).requests.remove(0);
        assert_eq!((asked.gone, asked.problem.is_some()), (read, !problem.is_empty()));
        assert!(asked.problem.unwrap_or_default().1.contains(problem));
    }
}

#[tokio::test]
async fn accepted_loss_is_read_from_the_annotation_and_stored_in_the_status() {
    let server = server();
    ask(&server, "drill");
    let asked = all(&server).await.remove(0);
    let read = |text: &str| {
        let mut asked = asked.clone();
        asked.metadata.uid = Some("u".to_owned());
        asked.annotations_mut().insert(crate::v1alpha1::ANNOTATION_ACCEPT_LOSS.to_owned(), text.to_owned());
        let mut read = baton_client::records::history::history(&[asked], "shop", Timestamp::now());
        (read.accepted_losses["u"].to_string(), read.requests.remove(0).problem.map(|(_, problem)| problem))
    };
    assert_eq!((read(SET), read("")), ((SET.to_owned(), None), (String::new(), None)));
    assert!(read("all").1.unwrap().contains("invalid GTID set"));
    assert!(read(&format!("{SET}{}", ":1".repeat(1000))).1.unwrap().contains("longer than 2000 bytes"));

    let consent = Some(crate::core::failover::guided::Consent { loss: GtidSet::default(), gone: Vec::new() });
    let guided = Recovery { consent, ..forced("drill", "a") };
    records(&server).begin(&guided).await.unwrap();
    assert_eq!(read_back(&all(&server).await[0]), guided);
}
