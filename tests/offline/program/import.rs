//! Tests of the `baton import` command, which writes only the manifests to standard output and the report elsewhere.

use std::{
    fs,
    io::Write,
    process::{Command, Output, Stdio},
};

use baton::testing::folder::Folder;

const FILE: &str = r#"{ "MySQLTopologyUser": "orc", "MySQLTopologyPassword": "top-secret", "InstancePollSeconds": 5 }"#;

/// Runs `baton import` with `text` on standard input. Returns the exit code, standard output and standard error.
fn import(arguments: &[&str], text: &str) -> (Option<i32>, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_baton"));
    command.arg("import").args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let Output { status, stdout, stderr } = child.wait_with_output().unwrap();
    (status.code(), String::from_utf8(stdout).unwrap(), String::from_utf8(stderr).unwrap())
}

#[test]
fn manifests_go_to_stdout_and_the_report_to_stderr_or_a_file() {
    let (code, manifests, report) = import(&["orchestrator", "-", "--cluster", "shop=db-1"], FILE);
    assert_eq!(code, Some(0), "{report}");
    assert!(manifests.starts_with("---\n") && manifests.contains("kind: MysqlCluster"), "{manifests}");
    assert!(report.contains("InstancePollSeconds") && !manifests.contains("InstancePollSeconds"), "{report}");
    assert!(!manifests.contains("top-secret") && !report.contains("top-secret"), "{manifests}{report}");

    let folder = Folder::new().unwrap();
    let path = folder.path().join("report");
    let arguments = ["mha", "-", "--name", "app1", "--report", path.to_str().unwrap()];
    let (code, manifests, stderr) = import(&arguments, "[server1]\nhostname=db-1\n");
    assert_eq!((code, stderr.as_str()), (Some(0), ""));
    assert!(manifests.contains("name: app1") && fs::read_to_string(&path).unwrap().contains("hostname"));
}

#[test]
fn any_file_name_gives_a_valid_cluster_name() {
    let folder = Folder::new().unwrap();
    let path = folder.path().join("_app1 (copy).cnf");
    fs::write(&path, "[server1]\nhostname=db-1\n").unwrap();
    let (code, manifests, report) = import(&["mha", path.to_str().unwrap()], "");
    assert!(code == Some(0) && manifests.contains("name: app1--copy\n"), "{manifests}{report}");
}

#[test]
fn failed_import_prints_reasons_and_no_manifests() {
    for (arguments, text, reason) in [
        (["orchestrator", "-"].as_slice(), FILE, "error: the configuration file defines no cluster; pass --cluster"),
        (
            &["orchestrator", "-", "--cluster", "a=b"],
            r#"{ "RaftEnabled": true }"#,
            "error: RaftDataDir must be defined",
        ),
        (&["orchestrator", "/nowhere"], "", "error: /nowhere: "),
        (
            &["mha", "-"],
            "[server1]\nhostname=db-1\n",
            "error: --name is required when the configuration is read from standard input",
        ),
    ] {
        let (code, manifests, stderr) = import(arguments, text);
        assert_eq!((code, manifests.as_str()), (Some(1), ""), "{stderr}");
        assert!(stderr.contains(reason), "{stderr}");
    }
}

#[test]
fn files_are_decoded_and_read_only_up_to_the_size_limit() {
    let gbk = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/import/samples/orc-gbk.json");
    let (code, manifests, report) = import(&["orchestrator", gbk, "--cluster", "shop=db-1", "--hook-image", "s:1"], "");
    assert_eq!(code, Some(0), "{report}");
    assert!(manifests.contains("echo 切换完成") && report.contains("read as GBK (line 1)"), "{manifests}{report}");
    for kind in ["orchestrator", "mha"] {
        let (code, _, stderr) = import(&[kind, "/dev/zero"], "");
        assert_eq!(
            (code, stderr.as_str()),
            (Some(1), "error: /dev/zero: the file is larger than the limit of 1 MiB\n")
        );
    }
}

#[test]
fn values_of_the_file_reach_the_terminal_escaped() {
    let hostile = "x\nFORGED\nerror: FORGED\r\x1b[2J\u{9b}\u{202e}";
    let query = format!("SELECT '{hostile}'");
    let accepted = serde_json::json!({
        "MySQLTopologyUser": "orc", "DetectDataCenterQuery": query, "PostFailoverProcesses": [format!("echo '{hostile}'")],
        "MySQLTopologySSLCAFile": hostile, "MySQLTopologyUseMutualTLS": true, hostile: 1,
    });
    let refused = serde_json::json!({ "InstancePollSeconds": hostile, "DataCenterPattern": format!("({hostile}") });
    let mha = "[server default]\nmaster_ip_failover_script=/a\x1b[2J\nb\x1b[2J=1\n[server1]\nhostname=db-1\n";
    let orchestrator = ["orchestrator", "-", "--cluster", "shop=db-1", "--hook-image", "tools"];
    for (arguments, text, exit) in [
        (&orchestrator[..], accepted.to_string(), Some(0)),
        (&orchestrator[..], refused.to_string(), Some(1)),
        (&["mha", "-", "--name", "a"][..], mha.to_owned(), None),
        (&["mha", hostile, "--name", "a"][..], String::new(), Some(1)),
    ] {
        let (code, manifests, messages) = import(arguments, &text);
        assert!(exit.is_none() || code == exit, "{messages}");
        let special = |character: char| character != '\n' && character.is_control() || character == '\u{202e}';
        assert!(!manifests.contains(special) && !messages.contains(special), "{manifests:?} {messages:?}");
        let forged = |line: &str| line.trim_start_matches("error: ").trim_start().starts_with("FORGED");
        assert!(!messages.lines().any(forged), "{messages}");
        if exit == Some(0) {
            let objects: Vec<serde_json::Value> = serde_saphyr::from_multiple(&manifests).unwrap();
            assert!(objects.iter().any(|object| object["spec"]["queries"]["zone"] == query), "{manifests}");
        }
    }
}
