//! The rules of `docs/architecture.md` that Cargo cannot enforce.

use std::{collections::BTreeSet, fs, path::Path};

use regex::Regex;

/// The modules of the root package, each with the other modules that it may use. All may use `core`.
const MODULES: &[(&str, &[&str])] = &[
    ("telemetry", &["engine"]),
    ("http_client", &[]),
    ("http_server", &[]),
    ("password_hash", &[]),
    ("sql_script", &["api"]),
    ("k8s", &["api", "engine", "telemetry", "compat"]),
    (
        "controllers",
        &["api", "backup", "k8s", "mysql", "http_client", "password_hash", "sql_script", "telemetry", "engine"],
    ),
    ("jobs", &["api", "backup", "controllers", "k8s", "mysql", "http_client", "http_server", "telemetry", "engine"]),
    ("instance_manager", &["jobs", "api", "backup", "mysql", "password_hash", "sql_script"]),
    ("render", &["api", "controllers"]),
    ("plugin", &["render", "controllers", "api", "k8s", "mysql", "sql_script"]),
    ("import", &["api"]),
    ("http", &["render", "api", "engine", "http_server"]),
    ("operator", &["controllers", "http", "k8s", "telemetry", "engine"]),
    (
        "cli",
        &[
            "operator",
            "controllers",
            "jobs",
            "instance_manager",
            "plugin",
            "api",
            "backup",
            "import",
            "k8s",
            "mysql",
            "http",
            "http_client",
            "telemetry",
            "engine",
        ],
    ),
    ("testing", &["api", "engine"]),
];

/// The data sources of the HTTP handlers, with the modules that they may use in addition to those of `http`.
const HTTP_BACKEND: (&str, &[&str]) = ("src/http/backend", &["controllers", "k8s", "mysql"]);

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the path and text of every Rust file at or below `path`.
fn sources(path: &Path) -> Vec<(String, String)> {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().flat_map(|entry| sources(&entry.unwrap().path())).collect();
    }
    let name = path.strip_prefix(root()).unwrap().display().to_string();
    if name.ends_with(".rs") { vec![(name, fs::read_to_string(path).unwrap())] } else { Vec::new() }
}

/// Returns the path and the code of every file of a module, without comments and unit tests.
fn code(module: &str) -> Vec<(String, String)> {
    let tests = Regex::new(r"(?s)#\[cfg\(test\)\]\s*(pub\S* )?mod \w+ \{.*|(?m:^\s*//[^\n]*)").unwrap();
    let files = [module.to_owned(), format!("{module}.rs")].map(|path| sources(&root().join("src").join(path)));
    let files = files.concat().into_iter().filter(|(path, _)| !is_unit_test(path));
    files.map(|(path, text)| (path, tests.replace_all(&text, "").into_owned())).collect()
}

/// Returns the files of some modules whose code matches `pattern`.
fn files_with(modules: &[&str], pattern: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).unwrap();
    let found = modules.iter().flat_map(|module| code(module)).filter(|(_, text)| pattern.is_match(text));
    Vec::from_iter(BTreeSet::from_iter(found.map(|(path, _)| path)))
}

/// Returns the top-level modules that a text names after `crate::`, alone or in a `use` group.
fn used_modules(text: &str) -> BTreeSet<String> {
    let (path, group) = (Regex::new(r"\bcrate::(\w+|\{[^;]*\};)").unwrap(), Regex::new(r"\{[^{}]*\}").unwrap());
    let mut used = BTreeSet::new();
    for found in path.captures_iter(text) {
        let mut list = found[1].trim_start_matches('{').trim_end_matches("};").to_owned();
        while group.is_match(&list) {
            list = group.replace_all(&list, "").into_owned();
        }
        used.extend(list.split(',').filter_map(|item| item.trim().split("::").next()).map(str::to_owned));
    }
    used.remove("");
    used
}

#[test]
fn modules_are_found_in_paths_and_groups() {
    let text = "use crate::{api::{a::{B, C}, d}, k8s::E,\n};\nfn f() { crate::http::g() }";
    assert_eq!(Vec::from_iter(used_modules(text)), ["api", "http", "k8s"]);
}

#[test]
fn modules_use_only_the_layers_below_them() {
    let library = fs::read_to_string(root().join("src/lib.rs")).unwrap();
    let declared = library
        .lines()
        .filter(|line| line.trim_start_matches("pub ").starts_with("mod ") && line.ends_with(';'))
        .count();
    // `compat` only keeps the paths of moved items.
    assert_eq!(declared - 1, MODULES.len(), "add the new module to MODULES and to docs/architecture.md");
    for (module, allowed) in MODULES {
        for (path, text) in code(module) {
            for used in used_modules(&text) {
                let more = if path.starts_with(HTTP_BACKEND.0) { HTTP_BACKEND.1 } else { &[] };
                assert!([&[*module, "core"], *allowed, more].concat().contains(&&*used), "{path} uses {used}");
            }
        }
    }
}

#[test]
fn controllers_share_their_types_through_the_model_and_not_through_the_cluster_controller() {
    let mut users = files_with(&["controllers"], r"\bcluster::");
    users.retain(|path| !path.starts_with("src/controllers/cluster"));
    assert_eq!(users, ["src/controllers/shared.rs"]);
    assert_eq!(files_with(&["controllers/model"], r"controllers::|super::super"), [""; 0]);
}

#[test]
fn control_loop_status_writes_and_tls_exist_once() {
    let modules = ["controllers", "http", "http_server", "instance_manager", "jobs", "k8s", "operator"];
    assert_eq!(files_with(&modules, r"\bapplier\("), ["src/controllers/control_loop.rs"]);
    assert_eq!(files_with(&modules, r"\.(replace|patch)_status\("), ["src/k8s/status.rs"]);
    assert_eq!(files_with(&modules, r"\bServerConfig\b"), ["src/http_server/tls.rs"]);
}

#[test]
fn sql_for_mysql_is_in_its_own_crate() {
    let sql = r#"\bmysql_async\b|"(SELECT|SET|INSERT|DELETE|FLUSH|KILL|RESET|SHOW (GLOBAL|CREATE)|(CREATE|ALTER|DROP) (USER|TABLE|DATABASE)) "#;
    let found = files_with(&["controllers", "instance_manager", "jobs", "plugin"], sql);
    assert_eq!(found, ["src/controllers/routing/clients/proxysql.rs"]);
}

/// Checks whether the file is a module that its parent declares with `#[cfg(test)]`, or is below such a module.
fn is_unit_test(path: &str) -> bool {
    let Some((parent, name)) = path.trim_end_matches(".rs").rsplit_once('/') else { return false };
    let Ok(text) = fs::read_to_string(root().join(format!("{parent}.rs"))) else { return false };
    Regex::new(&format!(r"#\[cfg\(test\)\]\s*(pub\S* )?mod {name};")).unwrap().is_match(&text) || is_unit_test(parent)
}

#[test]
fn every_file_starts_with_a_module_comment() {
    for (path, text) in ["src", "crates", "tests", "benches"].iter().flat_map(|folder| sources(&root().join(folder))) {
        assert!(text.starts_with("//! "), "{path} does not start with a //! comment");
    }
}

#[test]
fn core_denies_the_lints_that_keep_it_pure() {
    let text = fs::read_to_string(root().join("crates/baton-core/src/lib.rs")).unwrap();
    let denied = text.split_once("#![deny(").and_then(|(_, rest)| rest.split_once(")]")).unwrap().0;
    for lint in ["disallowed_methods", "disallowed_types", "unwrap_used", "panic", "indexing_slicing"] {
        assert!(denied.contains(&format!("clippy::{lint}")), "the core does not deny clippy::{lint}");
    }
    let impure = Regex::new(r"allow\(clippy::|std::(fs|env|io|process|thread|time)\b").unwrap();
    for (path, text) in sources(&root().join("crates/baton-core/src")) {
        let code = text.split("#[cfg(test)]").next().unwrap();
        assert!(path.contains("/testing/") || is_unit_test(&path) || !impure.is_match(code), "{path}");
    }
}
