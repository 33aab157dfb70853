//! Tests of the binary as a kubectl plugin: selection by program name, exit codes, and consistency with
//! docs/kubectl-baton.md.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

use baton::testing::folder::Folder;

use super::KUBECONFIG;

/// Runs the binary under the name `name`. Returns its exit code and combined output.
fn run(name: &str, args: &[&str]) -> (i32, String) {
    let folder = Folder::new().unwrap();
    let (program, kubeconfig) = (folder.path().join(name), folder.path().join("kubeconfig"));
    symlink(env!("CARGO_BIN_EXE_baton"), &program).unwrap();
    fs::write(&kubeconfig, KUBECONFIG).unwrap();
    let output = Command::new(program).args(args).env("KUBECONFIG", kubeconfig).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn binary_named_kubectl_baton_runs_as_the_plugin() {
    let (code, help) = run("kubectl-baton", &["--help"]);
    assert!(code == 0 && help.contains("Usage: kubectl baton"), "{help}");
    assert!(help.contains("3 refused, nothing was changed"), "{help}");
    let (code, help) = run("baton", &["kubectl", "status", "--help"]);
    assert!(code == 0 && help.contains("--all-namespaces"), "{help}");
    let (code, help) = run("kubectl-baton", &["operator"]);
    assert!(code == 2 && help.contains("unrecognized subcommand"), "{help}");
}

#[test]
fn every_plugin_command_is_documented() {
    let (_, help) = run("kubectl-baton", &["--help"]);
    let commands = help.split_once("Inspect:\n").unwrap().1.split_once("\n\nWhich").unwrap().0;
    let commands: Vec<_> = commands.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
    assert!(commands.len() > 10, "{help}");
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/kubectl-baton.md")).unwrap();
    for command in commands {
        assert!(page.contains(&format!("`{command}")), "docs/kubectl-baton.md does not have {command}");
    }
}

#[test]
fn wrong_usage_and_failure_have_their_exit_codes() {
    for (args, wanted, hint) in [
        (&["maintenance", "shop", "db-1", "--reason", "x"][..], 2, "--for"),
        (&["maintenance", "shop", "db-1", "--for", "2h"], 2, "--reason"),
        (&["maintenance", "shop", "db-1", "--end", "--for", "2h", "--reason", "x"], 2, "cannot be used with"),
        (&["failover", "shop"], 2, "--reason"),
        (&["sql", "shop", "--replica", "--instance", "shop-2"], 2, "cannot be used with"),
        (&["sql", "shop", "--", "-e", "SELECT 1"], 1, "error: failed to read the resource"),
        (&["restart", "shop", "--no-wait"], 1, "error: failed to read the resource"),
        (&["restart", "shop", "--no-wait", "--timeout", "1m"], 2, "cannot be used with"),
        (&["switchover", "shop", "--timeout", "soon"], 2, r#"invalid duration "soon"; use the units"#),
        (&["status", "--context", "nowhere"], 1, "failed to load the kubeconfig"),
        (&["status", "--kubeconfig", "/nowhere"], 1, "failed to load the kubeconfig"),
        (&["status"], 1, "error: failed to list the resources"),
        (&["status", "-A"], 1, "error: failed to list the MysqlClusters"),
        (&["explain", "shop", "-n", "prod"], 1, "error: failed to read the resource"),
    ] {
        let (code, output) = run("kubectl-baton", args);
        assert!(code == wanted && output.contains(hint), "{args:?}: {code} {output}");
    }
}

#[test]
fn completion_scripts_are_generated_for_each_shell() {
    for shell in ["bash", "zsh", "fish"] {
        let (code, script) = run("kubectl-baton", &["completion", shell]);
        assert!(code == 0 && script.contains("kubectl-baton") && script.contains("switchover"), "{script}");
    }
}

#[test]
fn completion_ends_quietly_on_a_closed_pipe() {
    let closed = std::io::pipe().unwrap().1;
    let output = Command::new(env!("CARGO_BIN_EXE_baton"))
        .args(["kubectl", "completion", "bash"])
        .stdout(closed)
        .output()
        .unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

/// The kubeconfig has a password for a plain HTTP server and an empty namespace, and follows a missing file.
#[tokio::test]
async fn kubeconfig_and_connection_flags_work_as_in_kubectl() {
    let echo = async |request: axum::extract::Request| {
        let message = format!("{} {:?}", request.uri().path(), request.headers().get("authorization"));
        (axum::http::StatusCode::FORBIDDEN, message)
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let kubeconfig = serde_json::json!({
        "current-context": "c",
        "contexts": [{ "name": "c", "context": { "cluster": "c", "user": "u", "namespace": "" } }],
        "clusters": [{ "name": "c", "cluster": { "server": format!("http://{}", listener.local_addr().unwrap()) } }],
        "users": [{ "name": "u", "user": { "username": "a", "password": "a" } }],
    });
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(echo)).into_future());
    let folder = Folder::new().unwrap();
    fs::write(folder.path().join("config"), kubeconfig.to_string()).unwrap();
    let empty = ["-n", "", "--context", "", "--kubeconfig", ""];
    for (flags, namespace) in [(&empty[..], "default"), (&["-n", "first", "-n", "last"], "last")] {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_baton"));
        command.args(["kubectl", "status"]).args(flags).current_dir(folder.path()).env("KUBECONFIG", "missing::config");
        let error = String::from_utf8(command.output().await.unwrap().stderr).unwrap();
        assert!(error.contains(&format!("/namespaces/{namespace}/mysqlclusters None")), "{error}");
    }
}

/// <https://github.com/kubernetes/sample-cli-plugin#shell-completion>
#[tokio::test(flavor = "multi_thread")]
async fn kubectl_gets_completions_for_commands_flags_and_clusters() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let kubeconfig = serde_json::json!({
        "current-context": "c",
        "contexts": [{ "name": "c", "context": { "cluster": "c" } }],
        "clusters": [{ "name": "c", "cluster": { "server": format!("http://{}", listener.local_addr().unwrap()) } }],
    });
    let list = axum::routing::get(async || r#"{"metadata": {}, "items": [{"metadata": {"name": "shop"}}]}"#);
    let api = axum::Router::new().route("/apis/mysql.baton.dev/v1alpha1/namespaces/prod/mysqlclusters", list.clone());
    let api = api
        .route("/api/v1/namespaces", list)
        .fallback(async || (axum::http::StatusCode::NOT_FOUND, "404 page not found"));
    tokio::spawn(axum::serve(listener, api).into_future());
    let folder = Folder::new().unwrap();
    let path = folder.path().join("config");
    fs::write(&path, kubeconfig.to_string()).unwrap();
    for (typed, expected) in [
        ("sw", "switchover\n:4\n"),
        ("switchover shop --dr", "--dry-run\n:4\n"),
        ("status -o j", "json\n:4\n"),
        ("-n prod switchover --dry-run ", "shop\n:4\n"),
        ("hooks test --namespace=prod s", "shop\n:4\n"),
        ("-nprod status shop ", ":4\n"),
        ("status -n ", "shop\n:4\n"),
        ("status --context ", "c\n:4\n"),
        ("status ", ":4\n"),
        ("load shop ", ":0\n"),
    ] {
        let words = Vec::from_iter(["--kubeconfig", path.to_str().unwrap()].into_iter().chain(typed.split(' ')));
        assert_eq!(run("kubectl_complete-baton", &words), (0, expected.to_owned()), "{typed}");
    }
    let (code, error) = run("kubectl-baton", &["--kubeconfig", path.to_str().unwrap(), "status"]);
    assert!(code == 1 && error.contains("install Baton"), "{error}");
}
