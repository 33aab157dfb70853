//! One order creates a cluster the first time, and restores its newest state after each disaster.

use std::fs;

use baton::{
    backup::{
        histories,
        plan::Target,
        protocol::{Automatic, OwnBackups, RestoreOrder},
        store::Location,
    },
    testing::{
        process::{Signal, run},
        series::Series,
        topology::free_port,
    },
};
use jiff::Timestamp;

use super::lab::{CHECKSUMS, HISTORY, Lab, Tiny, execute};
use crate::instance::pod::BATON;

fn automatic(lab: &Lab, namespace: &str) -> RestoreOrder {
    let cluster =
        Automatic { namespace: namespace.into(), name: "shop".into(), scripts: Vec::new(), check_only: false };
    RestoreOrder { automatic: Some(cluster), ..lab.order(Target::Latest) }
}

#[tokio::test]
async fn automatic_restore_starts_empty_only_if_the_bucket_shows_that_it_is() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let (pod, endpoint) = (lab.pod(), |port: u16| Some(format!("https://127.0.0.1:{port}")));
    for (bucket, port) in [("backups", free_port().unwrap().port()), ("misspelled", lab.storage.port())] {
        let mut order = automatic(&lab, "prod");
        order.request.repository.location =
            Location::S3 { bucket: bucket.into(), endpoint: endpoint(port), region: None };
        assert!(execute(&pod, &order).await.unwrap_err().contains("failed to list"));
    }
    assert_eq!(execute(&pod, &automatic(&lab, "prod")).await.unwrap().restored, None);

    let archiver = lab.protect().await;
    lab.insert(1..=5).await;
    archiver.catches_up(&lab).await;
    drop(archiver);
    let mut second = lab.pod();
    assert!(
        execute(&second, &automatic(&lab, "staging"))
            .await
            .unwrap_err()
            .contains("has backups of prod/shop, but none of")
    );
    execute(&second, &automatic(&lab, "prod")).await.unwrap();
    assert_eq!(second.sql(CHECKSUMS).await, lab.checksums().await);

    // The second cluster stops before its first backup, and long before the archiver's next round.
    lab.follow(&second, "shop-2").await;
    second.sql("INSERT INTO app.t VALUES (6, 'before the archiver')").await;
    lab.assignment.interval_ms = 600_000;
    let archiver = lab.archiver();
    archiver.wait(&lab, "the first round", |it| it.until > Some(lab.assignment.history.created)).await;
    second.sql("INSERT INTO app.t VALUES (7, 'just before the stop')").await;
    lab.assignment.sources.primary = None;
    archiver.wait(&lab, "a report", |_| true).await;
    second.process.signal(Signal::Terminate).unwrap();
    second.exits().await;
    archiver.wait(&lab, "the last transactions", |it| it.sealed).await;
    let third = lab.pod();
    let notes = execute(&third, &automatic(&lab, "prod")).await.unwrap().restore_notes;
    assert_eq!(notes, ["continued with the archive of shop-2, which has no backup"]);
    assert_eq!(third.sql("SELECT COUNT(*) FROM app.t").await, "7");

    let mut older = lab.order(Target::Latest);
    older.request.history = Some(HISTORY.into());
    let notes = execute(&lab.pod(), &older).await.unwrap().restore_notes.concat();
    assert!(notes.contains("prod/shop has the newer history shop-2"), "{notes}");

    let own = lab.objects().display().to_string();
    assert!(run(BATON, &["repository", "list", "--url", &own]).unwrap().starts_with(&format!("history {HISTORY}\n")));
    let refusal = archiver.command(&["delete", "--history", HISTORY, "--yes"]).unwrap_err().to_string();
    assert!(refusal.contains("in the last 15 minutes"), "{refusal}");
}

#[tokio::test]
async fn cluster_that_asks_for_no_restore_starts_empty_only_if_the_bucket_shows_no_backup_of_it() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    drop(lab.protect().await);
    let check = |namespace: &str| {
        let order = automatic(&lab, namespace);
        RestoreOrder { automatic: order.automatic.clone().map(|it| Automatic { check_only: true, ..it }), ..order }
    };
    let pod = lab.pod();
    let refusal = execute(&pod, &check("prod")).await.unwrap_err();
    assert!([HISTORY, "autoRestore", "unused prefix"].iter().all(|part| refusal.contains(part)), "{refusal}");
    let mut unreadable = check("prod");
    unreadable.request.repository.location = Location::Directory(pod.path("absent"));
    assert!(execute(&pod, &unreadable).await.unwrap_err().contains("only if the repository"));
    // A cluster with the same name in another namespace is another cluster.
    assert_eq!(execute(&pod, &check("staging")).await.unwrap().restored, None);
}

#[tokio::test]
async fn restore_or_import_that_stays_in_the_manifest_does_not_pass_over_later_backups() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    drop(lab.protect().await);
    let (namespace, name, history) = ("prod".into(), "shop".into(), "shop-3".into());
    let own = OwnBackups { repository: lab.assignment.repository.clone(), namespace, name, history };
    let mut order = RestoreOrder { own_backups: Some(own.clone()), ..lab.order(Target::Latest) };
    order.request.history = Some(HISTORY.into());
    let second = lab.pod();
    execute(&second, &order).await.unwrap();

    // The restored cluster archives, and is lost with its namespace.
    lab.follow(&second, "shop-2").await;
    second.sql("INSERT INTO app.t VALUES (6, 'after the restore')").await;
    let (written, archiver) = (Timestamp::now(), lab.archiver());
    archiver.wait(&lab, "the row", |it| it.until > Some(written)).await;
    drop(archiver);
    let third = lab.pod();
    let refusal = execute(&third, &order).await.unwrap_err();
    assert!(["history shop-2", "autoRestore", "unused prefix"].iter().all(|part| refusal.contains(part)), "{refusal}");

    assert!(histories::require_latest(&own, None).await.unwrap_err().message.contains("without spec.import"));
    histories::require_latest(&OwnBackups { history: "shop-2".into(), ..own.clone() }, None).await.unwrap();
    let mut unreadable = own;
    unreadable.repository.location = Location::Directory(third.path("absent"));
    assert!(histories::require_latest(&unreadable, None).await.unwrap_err().message.contains("may have backups"));

    order.own_backups.as_mut().unwrap().repository.prefix = "unused".into();
    assert_eq!(execute(&third, &order).await.unwrap().restored.unwrap().history, HISTORY);
}

#[tokio::test]
async fn restore_waits_for_the_archive_and_goes_on_when_the_volume_has_grown() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.protect().await;
    lab.assignment.interval_ms = 25_000;
    archiver.catches_up(&lab).await;
    let backup =
        fs::read_dir(lab.objects().join("backups")).unwrap().next().unwrap().unwrap().path().join("manifest.json");
    let mut manifest: serde_json::Value = serde_json::from_slice(&fs::read(&backup).unwrap()).unwrap();
    manifest["dataBytes"] = (2_u64 << 30).into();
    fs::write(backup, manifest.to_string()).unwrap();
    let mut pod = lab.pod();
    pod.process.kill().unwrap();
    let volume = Tiny::mount(&pod.path("volume"), "1g");
    pod.restart();

    lab.insert(1..=5).await;
    let target = Target::Time(Timestamp::now());
    assert!(lab.restore(&pod, target.clone()).await.unwrap_err().ends_with("only 1024 MiB; make it larger"));
    run("mount", &["-o", "remount,size=3g", &volume.0]).unwrap();
    lab.restore(&pod, target).await.unwrap();
    assert_eq!(pod.sql(CHECKSUMS).await, lab.checksums().await);
}
