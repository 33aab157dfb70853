//! Files that a release has written must open in every later one.

use std::process::Command;

#[test]
fn a_released_recording_replays_with_the_same_decision() {
    let recording = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/6b150e1/recording.json");
    let output = Command::new(env!("CARGO_BIN_EXE_baton")).args(["replay", recording]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("198.18.1.4:3306 would be promoted"), "{text}");
}
