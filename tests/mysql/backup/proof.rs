//! The restore test finds what would spoil a restore, and the summary then stops offering those times.

use std::fs;

use baton::{
    backup::{
        plan::Target,
        protocol::{Need, RestoreOrder, Summary},
    },
    testing::series::Series,
};
use jiff::Timestamp;

use super::lab::{Lab, execute, executed, flip};

fn only(target: &Target) -> String {
    format!("--test-only={}", serde_json::to_string(target).unwrap())
}

#[tokio::test]
async fn corrupt_segment_and_other_data_fail_the_test_and_end_the_range() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.protect().await;
    lab.insert(1..=1500).await;
    let time = Timestamp::now();
    let passed = lab.back_up(&[&only(&Target::Time(time))]).await.test.unwrap().unwrap();
    assert!(passed.contains("and 1500 archived transactions"), "{passed}");
    assert!(lab.back_up(&[&only(&Target::Backup("none".into()))]).await.test.is_none());
    assert!(archiver.command(&["verify"]).unwrap().contains("all are intact"));

    let parts = fs::read_dir(lab.objects().join("binlog")).unwrap().map(|entry| entry.unwrap().path());
    flip(&parts.filter(|path| path.extension().unwrap() != "json").max().unwrap());
    let result = lab.back_up(&["--test"]).await;
    assert!(result.backup.is_ok() && result.test.clone().unwrap().unwrap_err().contains("is corrupt"), "{result:?}");
    let ranges = archiver.reports(&lab, "a new range", |it| it.open && it.backups.len() == 2).await.ranges;
    assert!(ranges.iter().all(|range| !(range.from..=range.until).contains(&time)), "{ranges:?}");

    // The check of the hashes alone comes to the same result.
    fs::remove_dir_all(lab.objects().join("findings")).unwrap();
    lab.assignment.revision = "without findings".into();
    let offers = |summary: &Summary| summary.ranges.iter().any(|range| (range.from..=range.until).contains(&time));
    archiver.reports(&lab, "the damaged time", offers).await;
    assert!(archiver.command(&["verify"]).unwrap_err().to_string().contains("damaged: 1"));
    archiver.reports(&lab, "the finding, without a new assignment", |it| it.open && !offers(it)).await;

    lab.topology.servers[1]
        .query("SET GLOBAL super_read_only = OFF; SET sql_log_bin = 0; UPDATE app.t SET data = 'drifted' WHERE id = 7")
        .await
        .unwrap();
    let result = lab.back_up(&["--test"]).await;
    let (id, failure) = (result.backup.unwrap().id, result.test.unwrap().unwrap_err());
    assert!(failure.contains("other data in: app.t;"), "{failure}");

    flip(&lab.objects().join(format!("backups/{id}/data.tar.zst.age.0000001")));
    assert!(lab.back_up(&[&only(&Target::Backup(id))]).await.test.unwrap().unwrap_err().contains("is corrupt"));
    let summary = archiver.reports(&lab, "the need for a backup", |it| it.need == Some(Need::Gap)).await;
    assert_eq!(summary.backups[2].problem.as_deref(), Some("it has failed its restore test"));
}

#[tokio::test]
async fn deadline_during_the_test_keeps_the_backup_and_the_restore_time_is_estimated() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.protect().await;
    lab.insert(1..=1500).await;
    let tested = lab.back_up(&["--test"]).await.backup.unwrap().id;
    let measured = fs::read_to_string(lab.objects().join(format!("backups/{tested}/measured.json"))).unwrap();
    assert!(serde_json::from_str::<serde_json::Value>(&measured).unwrap()["unitsPerSecond"].is_u64(), "{measured}");

    let result = lab.back_up(&["--test", &format!("--deadline={}", Timestamp::now())]).await;
    assert!(result.test.unwrap().unwrap_err().contains("did not end within spec.timeout"));
    archiver.reports(&lab, "three backups", |it| it.open && it.backups.len() == 3).await;
    let before = archiver.catches_up(&lab).await.restore_s.unwrap();
    lab.insert_noise(60).await;
    assert!(archiver.catches_up(&lab).await.restore_s.unwrap() > before);
}

#[tokio::test]
async fn transaction_that_cannot_be_replayed_is_named_and_can_be_left_out() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    // The replica, and with it the backup, has a row and an account that the primary creates later.
    lab.topology.caught_up(&lab.topology.servers[1], lab.primary()).await.unwrap();
    lab.topology.servers[1].query("SET GLOBAL super_read_only = OFF; SET sql_log_bin = 0; INSERT INTO app.t VALUES (700, 'early'); CREATE USER bob").await.unwrap();
    let archiver = lab.protect().await;
    let mut bad = Vec::new();
    for (first, statement) in
        [(1, "INSERT INTO app.t VALUES (700, 'secret')"), (701, "CREATE USER bob IDENTIFIED BY 'secret'")]
    {
        lab.insert(first..=first + 698).await;
        let before = executed(lab.primary()).await;
        let rows: String = (first..first + 50).map(|id| format!("; INSERT INTO app.other VALUES ({id})")).collect();
        lab.primary().query(&format!("{statement}{rows}")).await.unwrap();
        let (source, _, last) = before.runs().last().unwrap();
        bad.push(format!("{source}:{}", last + 1));
    }
    archiver.catches_up(&lab).await;
    let pod = lab.pod();
    for known in 0..=2 {
        let order = RestoreOrder { skip: bad[..known].join(",").parse().unwrap(), ..lab.order(Target::Latest) };
        match execute(&pod, &order).await {
            Err(failure) => {
                assert!(failure.contains(&format!("the transaction {} cannot be applied", bad[known])), "{failure}");
                assert!(!failure.contains("secret") && !failure.contains("IDENTIFIED"), "{failure}");
            }
            Ok(report) => assert!(known == 2 && report.restore_notes.concat().contains("left out"), "{report:?}"),
        }
    }
    assert_eq!(pod.sql("SELECT COUNT(*), (SELECT COUNT(*) FROM app.other) FROM app.t").await, "1399 100");
    assert_eq!(pod.sql("SELECT @@gtid_executed").await.parse(), Ok(executed(lab.primary()).await));
}
