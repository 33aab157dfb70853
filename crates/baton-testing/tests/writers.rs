//! Tests of `baton-writers` that need no server. With this target, `cargo test --workspace` also builds the program for
//! the tests in `tests/mysql/fixtures.rs`.

use std::process::Command;

#[test]
fn help_lists_the_commands() {
    let output = Command::new(env!("CARGO_BIN_EXE_baton-writers")).arg("--help").output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && ["run", "check", "serve"].iter().all(|name| help.contains(name)), "{help}");
}
