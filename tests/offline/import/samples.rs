//! Helpers that import the files in `samples/` and run the resulting hooks.

use std::{fs, process::Command};

use baton::{
    api::{MysqlClusterSpec, mysql_cluster::Hook},
    import::{
        Imported, Refused,
        manifest::Object,
        mha,
        orchestrator::{self, Clusters},
        text::decode,
    },
};
use serde_json::{Value, json};

use crate::import::{root, with_hooks};

/// Returns the decoded text of a sample file.
pub fn sample(name: &str) -> String {
    decode(&fs::read(root().join("tests/import/samples").join(name)).unwrap()).unwrap().text
}

/// Imports an MHA file with `--automatic` and `--hook-image`.
pub fn from_mha(text: &str) -> Result<Imported, Refused> {
    mha::import(text, None, "app1", &with_hooks(true))
}

/// Imports an orchestrator file with `--automatic` and `--hook-image`. Without `cluster`, the file's seeds are used.
pub fn from_orchestrator(text: &str, cluster: Option<&str>) -> Result<Imported, Refused> {
    let named = cluster.iter().map(|text| text.parse().unwrap()).collect();
    orchestrator::import(text, &Clusters { named, fleet: None }, &with_hooks(true))
}

/// Imports `settings` for one cluster, with orchestrator's automatic recovery enabled.
pub fn recovered(mut settings: Value) -> Imported {
    settings["RecoverMasterClusterFilters"] = json!(["*"]);
    from_orchestrator(&settings.to_string(), Some("shop=192.0.2.11")).unwrap()
}

/// Returns the spec of the last generated cluster.
pub fn spec(imported: &Imported) -> &MysqlClusterSpec {
    let Some(Object::Cluster(cluster)) = imported.objects.last() else { panic!("{imported:?}") };
    &cluster.spec
}

/// Returns the value of a key in the generated Secret.
pub fn secret_key<'a>(imported: &'a Imported, key: &str) -> &'a str {
    let Some(Object::Secret(secret)) = imported.objects.first() else { panic!("{imported:?}") };
    &secret.string_data.as_ref().unwrap()[key]
}

/// Runs a hook after a failover from 192.0.2.11 to 192.0.2.12, and returns its standard output.
pub fn run(hook: &Hook, more: &[(&str, &str)]) -> String {
    let words = &hook.job.as_ref().unwrap().command;
    let env = [
        ("ORC_FAILED_HOST", "192.0.2.11"),
        ("ORC_FAILED_PORT", "3306"),
        ("ORC_SUCCESSOR_HOST", "192.0.2.12"),
        ("ORC_SUCCESSOR_PORT", "3306"),
        ("MHA_USER", "dba"),
        ("MHA_PASSWORD", "a b"),
    ];
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).envs(env).envs(more.iter().copied()).current_dir(root().join("tests/import/samples"));
    let output = command.output().unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
