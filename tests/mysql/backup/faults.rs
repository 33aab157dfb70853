//! Faults of the bucket, the servers and the processes. None may be reported as a success.

use std::{fs, path::PathBuf};

use baton::{
    backup::{
        Kind,
        plan::Target,
        protocol::{BackupResult, Need},
        store::Location,
    },
    core::instances::protocol::Password,
    testing::{series::Series, topology::free_port, wait::until},
};

use super::lab::{Lab, Tiny, flip, restore};

/// An age key that the repository does not use.
const OTHER_IDENTITY: &str = "AGE-SECRET-KEY-1S34U4EKK9AK87730DJ58KLYYKT08RLMZFEZD9C6JTWCNCXR7YS3SK3ZE7M";

#[track_caller]
fn assert_failed(result: &BackupResult, part: &str) {
    assert!(result.backup.as_ref().is_err_and(|why| why.contains(part)), "{result:?}");
}

#[tokio::test]
async fn unusable_bucket_is_reported_and_delays_no_commit() {
    let mut lab = Lab::start(Series::Mysql84, Some(1)).await;
    let (archiver, working) = (lab.archiver(), lab.assignment.repository.clone());
    archiver.catches_up(&lab).await;
    lab.back_up(&[]).await.backup.unwrap();

    let tiny = Tiny::mount(&lab.storage.bucket("tiny").unwrap(), "4k");
    fs::write(PathBuf::from(&tiny.0).join("filler"), [0; 4096]).unwrap();
    let s3 = |bucket: &str, port: u16| Location::S3 {
        bucket: bucket.into(),
        endpoint: Some(format!("https://127.0.0.1:{port}")),
        region: None,
    };
    let mut broken = [working.clone(), working.clone(), working.clone(), working.clone()];
    broken[0].location = s3("backups", free_port().unwrap().port());
    broken[1].location = s3("absent", lab.storage.port());
    broken[2].location = s3("tiny", lab.storage.port());
    broken[3].credentials.as_mut().unwrap().insert("secret-access-key".into(), Password("wrong".into()));
    let expected = ["Connection refused", "NoSuchBucket", "s3://tiny/", "SignatureDoesNotMatch"];
    for (id, (repository, part)) in (1..).zip(broken.into_iter().zip(expected)) {
        lab.assignment.repository = repository;
        let names_it =
            |error: &baton::backup::Error| error.kind == Kind::RepositoryUnavailable && error.message.contains(part);
        let report = archiver.wait(&lab, part, |report| report.problem.as_ref().is_some_and(names_it)).await;
        assert_eq!(report.archived, None);
        lab.insert(id..=id).await;
        assert_failed(&lab.back_up(&[]).await, part);
    }
    lab.assignment.repository = working;
    assert_eq!(archiver.catches_up(&lab).await.problem, None);
    lab.assert_restores().await;
}

#[tokio::test]
async fn purged_logs_come_from_a_replica_or_become_a_reported_gap() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.archiver();
    archiver.catches_up(&lab).await;
    lab.back_up(&[]).await.backup.unwrap();
    archiver.reports(&lab, "a range", |it| it.open).await;
    drop(archiver);
    let write_and_purge = async |lab: &Lab, first: u32, servers: usize| {
        lab.insert(first..=first + 9).await;
        lab.topology.caught_up(&lab.topology.servers[1], lab.primary()).await.unwrap();
        for server in &lab.topology.servers[..servers] {
            server.query("FLUSH LOCAL BINARY LOGS").await.unwrap();
            let purged = async || {
                let newest: String = server.query("SHOW BINARY LOGS").await.unwrap().pop().unwrap().get(0).unwrap();
                server.query(&format!("PURGE BINARY LOGS TO '{newest}'")).await.unwrap();
                (server.value("SELECT @@gtid_purged = @@gtid_executed").await.unwrap() == "1").then_some(())
            };
            baton::testing::wait::until("the purge", purged).await;
        }
        lab.insert(first + 10..=first + 19).await;
    };

    write_and_purge(&lab, 1, 1).await;
    let archiver = lab.archiver();
    archiver.catches_up(&lab).await;
    lab.assert_restores().await;
    let idle_until = archiver.catches_up(&lab).await.until.unwrap();
    drop(archiver);

    write_and_purge(&lab, 21, 2).await;
    let archiver = lab.archiver();
    archiver.catches_up(&lab).await;
    assert!(!archiver.reports(&lab, "the gap", |it| it.need == Some(Need::Gap)).await.open);
    let refusal = lab.restore(&lab.pod(), Target::Latest).await.unwrap_err();
    assert!(refusal.contains("the latest state cannot be restored; restorable times: 20"), "{refusal}");
    lab.back_up(&[]).await.backup.unwrap();
    let summary = archiver.reports(&lab, "a second range", |it| it.open).await;
    assert_eq!((summary.need, summary.ranges.len()), (None, 2));
    lab.restore(&lab.pod(), Target::Time(idle_until)).await.unwrap();
}

#[tokio::test]
async fn transactions_that_an_asynchronous_failover_loses_become_void() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    // A second archiver is harmless. One can remain on a node that is cut off.
    let (archiver, second) = (lab.archiver(), lab.archiver());
    archiver.catches_up(&lab).await;
    let first = lab.back_up(&[]).await.backup.unwrap();
    second.catches_up(&lab).await;
    lab.insert(1..=10).await;
    lab.topology.caught_up(&lab.topology.servers[1], lab.primary()).await.unwrap();
    lab.topology.servers[1].query("STOP REPLICA IO_THREAD").await.unwrap();
    lab.insert(11..=15).await;
    lab.assignment.sources.replicas.clear();
    let lost = lab.back_up(&[]).await.backup.unwrap();
    archiver.catches_up(&lab).await;

    lab.fail_over().await;
    lab.insert(11..=20).await;
    second.catches_up(&lab).await;
    archiver.catches_up(&lab).await;
    let summary = archiver.reports(&lab, "void transactions", |it| it.open && !it.void.is_empty()).await;
    assert_eq!(summary.void.count(), 5);
    assert!(summary.backups.iter().all(|it| it.problem.is_some() == (it.id == lost.id)), "{summary:?}");
    assert_eq!(lab.assert_restores().await, first.id);
}

#[tokio::test]
async fn interrupted_backup_leaves_nothing_that_counts() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.archiver();
    archiver.catches_up(&lab).await;
    lab.primary().query("CREATE TABLE app.legacy (id INT) ENGINE = MyISAM").await.unwrap();
    assert_failed(&lab.back_up(&[]).await, "the table app.legacy uses MyISAM");
    lab.primary().query("DROP TABLE app.legacy").await.unwrap();

    let first = lab.back_up(&[]).await.backup.unwrap();
    lab.insert_noise(100).await;
    let mut job = lab.job(&[]);
    job.reaches(&lab, "uploading: ").await;
    job.process.kill().unwrap();

    let mut job = lab.job(&["--rate-mib=5"]);
    job.reaches(&lab, "cloning").await;
    lab.topology.servers[1].crash().unwrap();
    assert_failed(&job.result(&lab).await, "failed to clone");
    lab.assignment.revision = "after the failures".into();
    assert_eq!(archiver.reports(&lab, "the backups", |it| it.open).await.backups.len(), 1);
    archiver.catches_up(&lab).await;
    assert_eq!(lab.assert_restores().await, first.id);

    lab.topology.servers[1].restart().await.unwrap();
    lab.topology.servers[1].query("START REPLICA").await.unwrap();
    let mut job = lab.job(&["--rate-mib=20"]);
    job.reaches(&lab, "cloning").await;
    lab.fail_over().await;
    lab.insert(1..=5).await;
    let second = job.result(&lab).await.backup.unwrap();
    lab.assignment.revision = "after the failover".into();
    archiver.catches_up(&lab).await;
    archiver.reports(&lab, "the second backup", |it| it.backups.len() == 2).await;
    assert_eq!(fs::read_dir(lab.objects().join("backups")).unwrap().count(), 2, "leftovers are pruned");
    assert_eq!(lab.assert_restores().await, second.id);
}

#[tokio::test]
async fn damaged_backup_falls_back_to_an_older_one_and_a_damaged_archive_fails_the_restore() {
    let mut lab = Lab::start(Series::Mysql84, None).await;
    let archiver = lab.archiver();
    archiver.catches_up(&lab).await;
    let first = lab.back_up(&[]).await.backup.unwrap();
    lab.insert(1..=10).await;
    let second = lab.back_up(&[]).await.backup.unwrap();
    lab.insert(11..=20).await;
    archiver.catches_up(&lab).await;
    drop(archiver);
    flip(&lab.objects().join(format!("backups/{}/data.tar.zst.age.0000001", second.id)));
    assert_eq!(lab.assert_restores().await, first.id);

    let mut wrong = lab.assignment.repository.clone();
    wrong.identity = Some(Password(OTHER_IDENTITY.into()));
    let pod = lab.pod();
    let refusal = restore(&pod, wrong, Target::Latest).await.unwrap_err();
    assert!(refusal.contains("the encryption Secret lacks that key"), "{refusal}");

    let parts = fs::read_dir(lab.objects().join("binlog")).unwrap().map(|entry| entry.unwrap().path());
    let last = parts.filter(|path| path.extension().unwrap() != "json").max().unwrap();
    flip(&last);
    let failure = lab.restore(&pod, Target::Latest).await.unwrap_err();
    assert!(failure.contains("is corrupt: its SHA-256 is wrong; the archive is intact up to 20"), "{failure}");
    fs::remove_file(&last).unwrap();
    let refusal = lab.restore(&lab.pod(), Target::Latest).await.unwrap_err();
    assert!(refusal.contains("the latest state cannot be restored"), "{refusal}");
}

#[tokio::test]
async fn backup_uses_the_primary_while_a_long_clone_occupies_the_replica() {
    let lab = Lab::start(Series::Mysql84, None).await;
    // MySQL copies as much as 200 MiB before the rate applies. The rest must take minutes.
    lab.insert_noise(400).await;
    let slow = lab.job(&["--rate-mib=1"]);
    let is_copying = |step: &String| step.starts_with("cloning ") && !step.ends_with(": 0%");
    println!("{}", until("the first copied bytes", async || slow.assign(&lab).await.filter(is_copying)).await);
    let mut due = lab.job(&[]);
    due.reaches(&lab, &format!("cloning {}", lab.primary().addr())).await;
    due.result(&lab).await.backup.unwrap();
    let step: String = slow.assign(&lab).await.unwrap();
    assert!(step.starts_with("cloning") && step.ends_with("m left"), "{step}");
}
