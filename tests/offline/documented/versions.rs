//! Checks that the tested versions in `docs/versions.md` are the ones that `make test` runs.

use regex::Regex;

use super::read;

/// Returns the first capture group of `pattern` in a file.
fn found(file: &str, pattern: &str) -> String {
    let text = read(file);
    let found = Regex::new(pattern).unwrap().captures(&text);
    found.unwrap_or_else(|| panic!("{file} has no {pattern}"))[1].to_owned()
}

/// Returns the names of the database server versions that the tests download.
fn servers() -> Vec<String> {
    found("dev/test/stages.sh", r"for name in ([^;]+); do dev/mysql/fetch\.sh").split(' ').map(str::to_owned).collect()
}

/// Returns the table rows that the page should have.
fn tested() -> Vec<String> {
    assert!(read(".ci/run").contains("exec make test\n"), "every change runs make test");
    let programs = found("dev/test/stages.sh", r"for name in ([^;]+); do dev/debian/fetch\.sh");
    assert_eq!(
        programs, "knotd named haproxy haproxy-3 mysqlrouter",
        "add the new program to docs/versions.md and to this test"
    );
    let module = |file: &str, name: &str| found(file, &format!(r"(?m)^\s*{name} v(\d+\.\d+)\."));
    let package = |name: &str| found("dev/debian/fetch.sh", &format!(r"'{name}=(\d+\.\d+)\.\*'"));
    let conda = |name: &str| found("dev/conda/fetch.sh", &format!(r"'{name}=(\d+\.\d+)\.\d+'"));
    let servers = servers().into_iter().map(|name| match name.strip_prefix("mariadb") {
        Some(version) => ("MariaDB", version.to_owned()),
        None => ("MySQL", name),
    });
    let others = [
        ("Kubernetes", module("dev/kubernetes/localkube/go.mod", r"k8s\.io/kubernetes")),
        ("Kubernetes", found("dev/test/stages.sh", r"kubernetes servers (\S+)")),
        ("Kubernetes", found("dev/test/stages.sh", r"kubernetes oldest (\S+)")),
        ("Helm", conda("kubernetes-helm")),
        ("HAProxy", package("haproxy")),
        ("HAProxy", found("dev/debian/fetch.sh", r"'haproxy=(\d+)\.\*'")),
        ("Knot DNS", package("knot")),
        ("BIND", found("dev/debian/fetch.sh", r"'bind9=1:(\d+\.\d+)\.\*'")),
        ("MySQL Router", package("mysql-router")),
        ("Consul", conda("consul")),
        ("Argo CD", conda("argocd-cli")),
        ("Flux", conda("flux")),
        ("krew", module("dev/packages/krew/go.mod", r"sigs\.k8s\.io/krew")),
        ("Prometheus", package("prometheus")),
    ];
    servers.chain(others).map(|(name, versions)| format!("| {name} | {versions} |")).collect()
}

#[test]
fn what_is_said_to_be_tested_is_tested() {
    let page = read("docs/versions.md");
    let table = page.split("\n## ").find(|section| section.starts_with("Tested with\n")).unwrap();
    let rows: Vec<_> = table.lines().filter(|line| line.starts_with("| ")).skip(2).collect();
    let documented: Vec<_> = rows.iter().map(|row| format!("{} |", row.rsplitn(3, " |").last().unwrap())).collect();
    assert_eq!(documented, tested(), "left: docs/versions.md, right: what make test runs");
    let least = found("charts/baton/Chart.yaml", r#"kubeVersion: ">=(\d+\.\d+)\."#);
    for page in ["docs/versions.md", "docs/quick-start.md"] {
        assert!(read(page).contains(&least), "{page} does not mention that the chart requires Kubernetes {least}");
    }
}
