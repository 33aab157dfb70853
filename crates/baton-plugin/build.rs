//! Finds the commit that `baton --version` and `kubectl baton --version` name.

use std::{env, fs, process::Command};

/// Number of hexadecimal digits that are shown.
const DIGITS: usize = 12;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // A debug build names no commit, or else each commit would recompile the operator and all its tests.
    let source = match env::var("PROFILE").as_deref() {
        Ok("release") => packaged_commit().or_else(checked_out_commit).unwrap_or_else(|| "unknown commit".to_owned()),
        _ => "debug build".to_owned(),
    };
    println!("cargo::rustc-env=BATON_SOURCE={source}");
}

/// Returns the commit that `cargo package` has recorded.
fn packaged_commit() -> Option<String> {
    let info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    abbreviated(info.split('"').skip_while(|word| *word != "sha1").nth(2)?)
}

fn checked_out_commit() -> Option<String> {
    // A copy of the source can lie inside another project's repository.
    if rev_parse(&["--show-prefix"])? != "crates/baton-plugin/" {
        return None;
    }
    // Git appends to this file whenever HEAD moves. If it is missing, Cargo runs this script for each build.
    println!("cargo::rerun-if-changed={}", rev_parse(&["--git-path", "logs/HEAD"])?);
    abbreviated(&rev_parse(&["HEAD"])?)
}

fn rev_parse(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn abbreviated(commit: &str) -> Option<String> {
    commit.get(..DIGITS).map(str::to_owned)
}
