//! The compatibility promises of docs/versions.md, tested against the files in `tests/released`.

mod interfaces;
#[rustfmt::skip]
#[path = "../released/6b150e1/library.rs"]
mod library;
mod stored;

use std::{fs, path::PathBuf};

fn path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/released/6b150e1").join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).unwrap()
}
