//! Tests the confirmation prompt and the progress output of `kubectl baton failover`.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::*;
use crate::tests::{failing_over, healthy, refused, session, succeeded, with};

const NAME: &str = "shop-forced-00003";

fn args() -> FailoverArgs {
    FailoverArgs {
        cluster: "shop".to_owned(),
        reason: "failing disk".to_owned(),
        from: None,
        candidate: None,
        gone: Vec::new(),
        skip_hooks: true,
        yes: true,
        wait: Wait { wait: true, timeout: None },
        output: Output::Text,
    }
}

async fn followed(status: &Value) -> (CommandOutcome, String) {
    let server = with(&failing_over());
    let (mut session, screen) = session(&server);
    let operate = async {
        sleep(Duration::from_secs(1)).await;
        let mut object = server.object("mysqlfailovers", "prod", NAME).unwrap();
        let mut begun = status.clone();
        begun["phase"] = json!("Fencing");
        begun["steps"] = json!([]);
        for status in [begun, status.clone()] {
            object["status"] = status;
            server.put("mysqlfailovers", &object);
            sleep(Duration::from_secs(1)).await;
        }
    };
    let args = args();
    let (ended, ()) = tokio::join!(run(&mut session, &args), operate);
    (ended.unwrap(), screen.text())
}

#[tokio::test(start_paused = true)]
async fn progress_is_printed_until_the_failover_finishes() {
    let (ended, text) = followed(&succeeded()["status"]).await;
    assert_eq!(ended, CommandOutcome::Done);
    insta::assert_snapshot!("succeeded", text);
    let (ended, text) = followed(&refused()["status"]).await;
    assert_eq!(ended, CommandOutcome::Refused);
    insta::assert_snapshot!("refused", text);
}

#[tokio::test]
async fn failover_is_created_only_after_confirmation() {
    let server = with(&healthy());
    let (mut session, _) = session(&server);
    let args = FailoverArgs { yes: false, ..args() };
    let error = run(&mut session, &args).await.unwrap_err();
    assert_eq!((error.code(), error.to_string().contains("--yes")), (2, true), "{error}");
    session.terminal.confirm = |question| {
        assert_eq!(
            question,
            "db-1:3306 is writable; prefer `kubectl baton -n prod switchover shop`, which loses no data and rolls back \
             on failure\n\
             Force a failover of shop from db-1:3306 to the best candidate?"
        );
        Some(false)
    };
    assert_eq!(run(&mut session, &args).await.unwrap(), CommandOutcome::Refused);
    assert_eq!(server.writes().len(), 0);
    session.terminal.confirm = |question| {
        assert!(question.contains("confirmed writes that exist only on db-3:3306 will be lost"), "{question}");
        Some(true)
    };
    let args = FailoverArgs { gone: vec!["db-3".to_owned()], wait: Wait { wait: false, timeout: None }, ..args };
    assert_eq!(run(&mut session, &args).await.unwrap(), CommandOutcome::Done);
    let created = server.object("mysqlfailovers", "prod", NAME).unwrap();
    let cause = json!({ "analysis": "Forced", "reason": "failing disk (ada)" });
    assert_eq!((&created["spec"]["cause"], &created["spec"]["skipHooks"]), (&cause, &json!(true)));
    assert_eq!(created["metadata"]["ownerReferences"][0]["uid"], "u", "the record must not outlive its cluster");
    assert_eq!(created["spec"]["goneServers"], json!(["db-3:3306"]));
    let shown = &healthy()["status"];
    assert_eq!(created["spec"]["expected"], json!({ "primary": shown["primary"], "epoch": shown["epoch"] }));
}
