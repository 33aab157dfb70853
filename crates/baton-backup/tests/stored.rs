//! A repository that the first version of format 1 wrote stays readable. `format-1` must never be written again. It has a
//! backup of MySQL 8.4.2 with three rows in `app.t`, and an archive that adds three more and then truncates the table.

use baton_backup::{
    Progress, data, drops, inventory,
    plan::Target,
    replay::Replay,
    repository::{Repository, Settings},
    search::{self, Hit, Query, Wanted},
    store::Location,
};
use baton_core::{instances::protocol::Password, model::version::Version};
use tempfile::TempDir;

#[tokio::test]
async fn format_1_gives_its_data_directory_and_its_relay_logs() {
    let location = Location::Directory(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/format-1").into());
    let identity = Some(Password(include_str!("format-1/key.txt").into()));
    let all = Repository::open(&Settings { location, prefix: String::new(), credentials: None, identity }).unwrap();
    let repository = all.history(&all.choose_history(None).await.unwrap());
    let catalog = inventory::outline(&repository).await.unwrap();
    assert_eq!((catalog.ranges().len(), catalog.flaws()), (1, Vec::new()));
    let query = Query { wanted: Wanted::Drops(Some("app.t".to_owned())), since: None, until: None };
    let mut statements = Vec::new();
    let collect = |hit: Hit| {
        statements.extend(hit.changes.statements.into_iter().map(|(_, statement)| statement));
        true
    };
    search::run(&repository, &query, collect).await.unwrap();
    assert_eq!(statements, ["TRUNCATE app.t"]);
    let found = drops::last(&repository, "app", Some("t")).await.unwrap();

    let plan = catalog.plans(&Target::Before(found.gtid.parse().unwrap())).unwrap().remove(0);
    let (backup, folder) = (data::manifest(&repository, &plan.backup.id).await.unwrap(), TempDir::new().unwrap());
    let (data, progress) = (folder.path().join("data"), Progress::default());
    data::download(&repository, &backup, &data, &progress).await.unwrap();
    assert!(data.join("app/t.ibd").is_file());
    let mut replay = Replay::new(&repository, &plan, Version::mysql(8, 4, 2)).await.unwrap();
    let mut planned = backup.gtids.clone();
    while let Some(batch) = replay.next(&data, "relay", &progress).await.unwrap() {
        planned.clone_from(batch.planned());
    }
    assert_eq!(planned.subtract(&backup.gtids).count(), 3);
}
