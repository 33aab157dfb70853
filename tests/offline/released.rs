//! The compatibility promises of docs/versions.md, tested against the files in `tests/released`.

mod interfaces;
mod schemas;
mod stored;

use std::{fs, path::PathBuf};

use serde_json::Value;

/// The commits of all releases, oldest first.
const RELEASES: [&str; 4] = ["6b150e1", "0b8b100", "fe3853c", "dc66a1c"];
/// The last release. Its flags, values, routes and fields include those of the earlier ones.
const LAST: &str = "dc66a1c";

fn path(release: &str, name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(release).join(name)
}

fn read(release: &str, name: &str) -> String {
    fs::read_to_string(path(release, name)).unwrap()
}

fn read_lines(release: &str, name: &str) -> Vec<Value> {
    read(release, name).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn current(file: &str) -> String {
    fs::read_to_string(format!("{}/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

#[test]
fn every_release_is_tested() {
    let entries = fs::read_dir(path("", "")).unwrap().map(Result::unwrap).filter(|entry| entry.path().is_dir());
    let folders: Vec<_> = entries.map(|entry| entry.file_name().into_string().unwrap()).collect();
    assert!(folders.iter().all(|folder| RELEASES.contains(&folder.as_str())), "{folders:?}");
    assert!(RELEASES.iter().all(|release| current("docs/versions.md").contains(release)));
}
