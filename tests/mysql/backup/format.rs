//! The stored format: a repository of format 1 stays restorable, by Baton and with standard tools.

use std::{fs, path::Path};

use baton::{
    backup::{plan::Target, repository::Settings, store::Location},
    core::instances::protocol::Password,
    testing::{conda, folder::Folder, process::run, series::Series},
};

use super::lab::{HISTORY, IDENTITY, restore};
use crate::instance::pod::{Authority, Pod, config};

/// The repository that `crates/baton-backup/tests/stored.rs` describes.
const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/baton-backup/tests/format-1");

#[tokio::test]
async fn repository_of_format_1_is_restored_into_the_next_series() {
    let (location, identity) = (Location::Directory(STORED.into()), Some(Password(IDENTITY.into())));
    let pod = Pod::start(Series::Mysql97, 7, &Authority::new(), &config(&[]));
    let key = format!("--key-file={STORED}/key.txt");
    let found = run(env!("CARGO_BIN_EXE_baton"), &["repository", "find-drop", "t", "--url", STORED, &key]).unwrap();
    let target = Target::Before(found.split(' ').next().unwrap().parse().unwrap());
    restore(&pod, Settings { location, prefix: String::new(), credentials: None, identity }, target).await.unwrap();
    assert_eq!(pod.sql("SELECT id FROM app.t ORDER BY id").await, "1 2 3 4 5 6");
}

/// `tests/released/0b8b100/repository/README.md` lists the rows at each point.
#[tokio::test]
async fn repository_of_a_release_is_restored_to_before_a_drop() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/0b8b100/repository");
    let identity = Some(Password(fs::read_to_string(format!("{folder}/key.txt")).unwrap()));
    let location = Location::Directory(folder.into());
    let pod = Pod::start(Series::Mysql84, 7, &Authority::new(), &config(&[]));
    let target = Target::Before("eee3d305-0297-11f2-a8d8-fe72b72eec70:14".parse().unwrap());
    restore(&pod, Settings { location, prefix: String::new(), credentials: None, identity }, target).await.unwrap();
    assert_eq!(pod.sql("SELECT v FROM app.t ORDER BY id").await, "in the backup updated in the archive größe");
    assert_eq!(pod.sql("SELECT id FROM app.orders").await, "7");
}

#[tokio::test]
async fn repository_of_a_release_without_encryption_is_restored_to_before_a_drop() {
    for (release, drop, table) in [
        ("fe3853c", "830c1329-0611-11f2-97f1-a632e1594a75:7967", "invoices_1798828631"),
        ("dc66a1c", "711788aa-08fd-11f2-bc0f-020be8e4eec9:6060", "invoices_1799149685"),
    ] {
        let location =
            Location::Directory(format!("{}/tests/released/{release}/repository", env!("CARGO_MANIFEST_DIR")).into());
        let pod = Pod::start(Series::Mysql84, 7, &Authority::new(), &config(&[]));
        let settings = Settings { location, prefix: String::new(), credentials: None, identity: None };
        restore(&pod, settings, Target::Before(drop.parse().unwrap())).await.unwrap();
        assert_eq!(pod.sql(&format!("SELECT COUNT(*) FROM orders.{table}")).await, "3");
    }
}

#[test]
fn documented_commands_unpack_a_repository_without_baton() {
    let (folder, age) = (Folder::new().unwrap(), conda::program("age").unwrap().unwrap());
    let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/backup-format.md")).unwrap();
    let commands = manual.split("```sh\n").nth(1).unwrap().split("```").next().unwrap();
    let backup = fs::read_dir(format!("{STORED}/{HISTORY}/backups")).unwrap().next().unwrap().unwrap().path();
    let (here, tools) = (folder.path().display(), Path::new(&age).with_file_name("env/bin"));
    let setup = format!("cd {here}; PATH={}:$PATH; cp {STORED}/key.txt .; history={STORED}/{HISTORY}", tools.display());
    run("bash", &["-euo", "pipefail", "-c", &format!("{setup}; backup={}; {commands}", backup.display())]).unwrap();
    assert!(folder.path().join("data/app/t.ibd").is_file() && folder.path().join("data/mysql.ibd").is_file());
    let reader = Series::Mysql84.binlog_reader().unwrap();
    let text =
        run("sh", &["-c", &format!("{} --verify-binlog-checksum -v {here}/*.binlog", reader.display())]).unwrap();
    assert!(text.contains("@1=6") && text.contains("TRUNCATE app.t"), "{text}");
}
