//! Reads the scripts of `spec.instances.initSql`.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{Api, Client};

use super::{failure::Failure, spec::Cluster};
use crate::{
    core::instances::{
        cause::{Cause, Problem},
        protocol::{Password, Script},
    },
    k8s::deadline::call,
    v1alpha1::mysql_cluster::instances::InitSql,
};

/// Maximum size of all scripts in Base64, which is 4 MiB as they are stored.
const TOTAL_MAX: usize = (4 << 20) / 3 * 4;

/// Returns the scripts in the order in which they run.
pub(super) async fn read(client: &Client, cluster: &Cluster) -> Result<Vec<Script>, Failure> {
    let mut scripts = Vec::new();
    for source in &cluster.spec.init_sql {
        let (name, mut files) = files(client, &cluster.key.namespace, source).await?;
        files.retain(|key, _| source.key.as_ref().is_none_or(|wanted| key == wanted));
        if files.is_empty() {
            return Err(failed(&format!("{name} has no key {}", source.key.as_deref().unwrap_or("with a script"))));
        }
        scripts.extend(files.into_iter().map(|(key, content)| Script {
            name: format!("the script {key} of {name}"),
            secret: source.secret_name.is_some(),
            database: source.database.clone(),
            content: Password(data_encoding::BASE64.encode(&content)),
        }));
        if scripts.iter().map(|script| script.content.0.len()).sum::<usize>() > TOTAL_MAX {
            return Err(failed("the scripts are larger than 4 MiB; compress them, or use kubectl baton load"));
        }
    }
    Ok(scripts)
}

/// Returns the kind and name of a source, and the content of its keys.
async fn files(
    client: &Client,
    namespace: &str,
    source: &InitSql,
) -> Result<(String, BTreeMap<String, Vec<u8>>), Failure> {
    let (shown, found) = if let Some(name) = &source.secret_name {
        let secret = call("read a Secret", Api::<Secret>::namespaced(client.clone(), namespace).get_opt(name)).await?;
        (format!("Secret {name}"), secret.map(|secret| (None, secret.data)))
    } else {
        let (api, name) = (Api::<ConfigMap>::namespaced(client.clone(), namespace), source.config_map_name.as_deref());
        let map = call("read a ConfigMap", api.get_opt(name.unwrap_or_default())).await?;
        (format!("ConfigMap {}", name.unwrap_or_default()), map.map(|map| (map.data, map.binary_data)))
    };
    let (texts, bytes) = found.ok_or_else(|| failed(&format!("{shown} does not exist")))?;
    let texts = texts.into_iter().flatten().map(|(key, text)| (key, text.into_bytes()));
    Ok((shown, texts.chain(bytes.into_iter().flatten().map(|(key, bytes)| (key, bytes.0))).collect()))
}

fn failed(why: &str) -> Failure {
    Problem::new(Cause::InitSqlFailed, format!("spec.instances.initSql cannot run: {why}")).into()
}
