//! Tests what `restart` and `rotate-passwords` write, and when following a rollout ends.

use jiff::SignedDuration;
use serde_json::Value;
use tokio::time::sleep;

use super::*;
use crate::tests::{cluster, healthy, managed, now, session, set, with};

const LIMIT: Duration = Duration::from_secs(120);

fn blocked() -> Value {
    let mut object = managed();
    set(&mut object, UP_TO_DATE, "False", "ImagePullFailed", "no such image");
    object["status"]["rollout"]["problem"] =
        json!({ "reason": "ImagePullFailed", "message": "no such image", "since": "2026-12-20T10:00:00Z" });
    object
}

#[tokio::test(start_paused = true)]
async fn restart_waits_for_its_own_revision_and_prints_each_step() {
    let server = with(&managed());
    let (mut session, screen) = session(&server);
    let operate = async {
        for step in [Some("restarting shop-2"), Some("restarting shop-1"), None] {
            sleep(Duration::from_secs(2)).await;
            let mut object = server.object("mysqlclusters", "prod", "shop").unwrap();
            let requested = object["metadata"]["annotations"][ANNOTATION_RESTART].clone();
            assert_eq!(requested, "2026-01-01T00:00:02Z");
            object["status"]["rollout"]["revisions"][0]["restart"] = requested;
            object["status"]["rollout"]["progress"] = json!(step);
            set(&mut object, UP_TO_DATE, if step.is_some() { "False" } else { "True" }, "Updating", "");
            server.put("mysqlclusters", &object);
        }
    };
    let (ended, ()) = tokio::join!(restart(&mut session, "shop", Some(LIMIT)), operate);
    assert_eq!(ended.unwrap(), CommandOutcome::Done);
    assert_eq!(
        screen.text().replace("00:00:02Z  ", ""),
        "requested a rolling restart of shop\nwaiting for the operator\nrestarting shop-2 (3/3 ready, 3 up to date)\n\
         restarting shop-1 (3/3 ready, 3 up to date)\nshop is up to date (3/3 ready)\n"
    );
}

#[tokio::test(start_paused = true)]
async fn restart_that_is_never_picked_up_times_out() {
    let server = with(&managed());
    assert_eq!(restart(&mut session(&server).0, "shop", Some(LIMIT)).await.unwrap(), CommandOutcome::TimedOut);
}

#[test]
fn status_of_an_older_generation_ends_nothing() {
    let later = now() + SignedDuration::from_mins(1);
    for (mut object, outcome) in [(managed(), CommandOutcome::Done), (blocked(), CommandOutcome::Failed)] {
        assert_eq!(progress(&cluster(object.clone()), now(), later, None).1, Some(outcome));
        object["metadata"]["generation"] = json!(3);
        assert_eq!(progress(&cluster(object), now(), later, None).1, None);
    }
}

#[test]
fn earlier_problem_fails_a_rollout_only_if_it_lasts() {
    let object = cluster(blocked());
    let after = |seconds| progress(&object, now(), now() + SignedDuration::from_secs(seconds), Some(LIMIT));
    assert_eq!(after(0), ("last reported: ImagePullFailed: no such image".to_owned(), None));
    let line = "the rollout of shop is blocked: ImagePullFailed: no such image".to_owned();
    assert_eq!(after(11), (line, Some(CommandOutcome::Failed)));
}

#[test]
fn problem_fails_a_rollout_before_a_short_timeout() {
    let mut restarted = blocked();
    restarted["metadata"]["annotations"] = json!({ ANNOTATION_RESTART: "1" });
    let outcome = |object: &Value, waited_s, timeout_s| {
        let later = now() + SignedDuration::from_secs(waited_s);
        progress(&cluster(object.clone()), now(), later, Some(Duration::from_secs(timeout_s))).1
    };
    assert_eq!(outcome(&blocked(), 0, 1), Some(CommandOutcome::Failed));
    assert_eq!(outcome(&blocked(), 3, 5), None);
    assert_eq!(outcome(&blocked(), 4, 5), Some(CommandOutcome::Failed));
    // The operator has not seen the restart, which may fix the problem.
    assert_eq!(outcome(&restarted, 4, 5), None);
    assert_eq!(outcome(&restarted, 11, 60), Some(CommandOutcome::Failed));
}

#[tokio::test]
async fn rotation_writes_only_its_annotation() {
    let server = with(&managed());
    rotate_passwords(&mut session(&server).0, "shop").await.unwrap();
    let after = server.object("mysqlclusters", "prod", "shop").unwrap();
    assert_eq!(after["metadata"]["annotations"], json!({ ANNOTATION_ROTATE_PASSWORDS: "2026-01-01T00:00:02Z" }));
    assert_eq!(after["spec"], managed()["spec"]);
}

#[tokio::test]
async fn cluster_without_instances_is_not_annotated() {
    let server = with(&healthy());
    let (mut session, _) = session(&server);
    for result in [
        restart(&mut session, "shop", None).await,
        rotate_passwords(&mut session, "shop").await,
        run(&mut session, "shop", LIMIT).await,
    ] {
        assert!(result.unwrap_err().to_string().starts_with("shop has no spec.instances"));
    }
    assert!(server.object("mysqlclusters", "prod", "shop").unwrap()["metadata"]["annotations"].is_null());
}
