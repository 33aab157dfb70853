//! `baton import` as people call it: manifests alone on standard output, the report beside them.

use std::{
    fs,
    io::Write,
    process::{Command, Output, Stdio},
};

use baton::testing::folder::Folder;

const FILE: &str = r#"{ "MySQLTopologyUser": "orc", "MySQLTopologyPassword": "top-secret", "InstancePollSeconds": 5 }"#;

/// Calls it with `text` on standard input: exit code, standard output, standard error.
fn import(arguments: &[&str], text: &str) -> (Option<i32>, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_baton"));
    command.arg("import").args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let Output { status, stdout, stderr } = child.wait_with_output().unwrap();
    (status.code(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

#[test]
fn manifests_and_report_go_their_own_ways() {
    let (code, manifests, report) = import(&["orchestrator", "-", "--cluster", "shop=db-1"], FILE);
    assert_eq!(code, Some(0), "{report}");
    assert!(manifests.starts_with("---\n") && manifests.contains("kind: MysqlCluster"), "{manifests}");
    assert!(report.contains("InstancePollSeconds") && !manifests.contains("InstancePollSeconds"), "{report}");
    assert!(!manifests.contains("top-secret") && !report.contains("top-secret"), "{manifests}{report}");

    let folder = Folder::new().unwrap();
    let path = folder.path().join("report");
    let arguments = ["mha", "-", "--name", "app1", "--report", path.to_str().unwrap()];
    let (code, manifests, said) = import(&arguments, "[server1]\nhostname=db-1\n");
    assert_eq!((code, said.as_str()), (Some(0), ""));
    assert!(manifests.contains("name: app1") && fs::read_to_string(&path).unwrap().contains("hostname"));
}

#[test]
fn what_cannot_be_imported_ends_with_the_reasons_and_without_manifests() {
    for (arguments, text, reason) in [
        (["orchestrator", "-"].as_slice(), FILE, "error: the file names no cluster: give --cluster"),
        (
            &["orchestrator", "-", "--cluster", "a=b"],
            r#"{ "RaftEnabled": true }"#,
            "error: RaftDataDir must be defined",
        ),
        (&["orchestrator", "/nowhere"], "", "error: /nowhere: "),
        (&["mha", "-"], "[server1]\nhostname=db-1\n", "error: standard input has no name: give --name"),
    ] {
        let (code, manifests, said) = import(arguments, text);
        assert_eq!((code, manifests.as_str()), (Some(1), ""), "{said}");
        assert!(said.contains(reason), "{said}");
    }
}

#[test]
fn files_are_decoded_and_read_only_up_to_the_size_limit() {
    let gbk = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/import/samples/orc-gbk.json");
    let (code, manifests, report) = import(&["orchestrator", gbk, "--cluster", "shop=db-1", "--hook-image", "s:1"], "");
    assert_eq!(code, Some(0), "{report}");
    assert!(manifests.contains("echo 切换完成") && report.contains("read as GBK (line 1)"), "{manifests}{report}");
    for kind in ["orchestrator", "mha"] {
        let (code, _, said) = import(&[kind, "/dev/zero"], "");
        assert_eq!((code, said.as_str()), (Some(1), "error: /dev/zero: the file is larger than the limit of 1 MiB\n"));
    }
}
