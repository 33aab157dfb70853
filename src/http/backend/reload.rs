//! Implements `reload-configuration?config=FILE`, which applies an orchestrator configuration file to the clusters.
//! Files are read only from one directory that the administrator configures, and not at all without it. Intended for
//! tests and migrations.

use std::{
    fs::{self, File},
    io::{Error, Read},
    path::PathBuf,
};

use kube::Client;
use serde_json::Value;
use tokio::task::spawn_blocking;

use crate::{core::model::id::ClusterKey, k8s::settings};

/// Maximum file size in bytes. Real configuration files have about 10 kB.
const FILE_LEN_MAX: u64 = 1 << 17;

/// Parser for a configuration file. Returns the spec fields that the file sets, and a report on each setting.
pub(crate) type Reader = fn(&str) -> Result<(Value, String), String>;

/// The orchestrator configuration files that API clients may apply.
#[derive(Debug, Clone)]
pub(crate) struct Files {
    /// Directory that holds the files.
    pub folder: PathBuf,
    /// Parser for the files.
    pub reader: Reader,
}

impl Files {
    /// Applies the settings in the file `name` to `clusters`, which are given with their UIDs. Returns a report on each
    /// setting. `user` names the requester for the audit.
    ///
    /// # Errors
    /// A message that explains why the file cannot be read, or lists the clusters that could not be updated.
    pub(crate) async fn apply(
        &self,
        client: &Client,
        clusters: &[(ClusterKey, String)],
        name: &str,
        user: &str,
    ) -> Result<String, String> {
        let (files, file) = (self.clone(), name.to_owned());
        let read = spawn_blocking(move || (files.reader)(&files.text(&file)?)).await;
        let read = read.map_err(|error| error.to_string()).flatten();
        let (spec, report) = read.map_err(|why| format!("failed to apply {name}: {why}"))?;
        let mut failed = Vec::new();
        for (cluster, uid) in clusters {
            match settings::apply(client, (cluster, uid), &spec, (name, user)).await {
                Ok(()) => {
                    tracing::info!(%cluster, file = name, user, "applied an orchestrator configuration file to the MysqlCluster")
                }
                Err(error) => failed.push(format!("{cluster}: {error}")),
            }
        }
        if failed.is_empty() {
            Ok(report)
        } else {
            Err(format!("failed to apply {name} to some clusters: {}", failed.join("; ")))
        }
    }

    fn text(&self, name: &str) -> Result<String, String> {
        if name.starts_with('.') || name.contains(['/', '\\']) {
            return Err("expected a file name without a directory or a leading dot".to_owned());
        }
        let (path, io_error) = (self.folder.join(name), |error: Error| error.to_string());
        let found = fs::metadata(&path).map_err(io_error)?;
        if !found.is_file() || found.len() > FILE_LEN_MAX {
            return Err(format!("not a regular file, or larger than {FILE_LEN_MAX} bytes"));
        }
        let mut text = String::new();
        // Limit the read too, because the file may have grown since the size check.
        File::open(&path).and_then(|file| file.take(FILE_LEN_MAX).read_to_string(&mut text)).map_err(io_error)?;
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::{
        Router,
        body::{Body, to_bytes},
        http::Request,
    };
    use baton_convert::orchestrator::reload::read;
    use serde_json::json;
    use tokio::sync::{mpsc, watch};
    use tower::ServiceExt;

    use super::*;
    use crate::{
        controllers::{model::resources::ClusterResources, shared::registry::ClusterHandle},
        core::report::status::ClusterView,
        engine::{
            cluster_state::{ClusterState, StateRequest},
            facts::History,
        },
        http::{
            backend::{
                orchestrator::ApiBackend,
                ui::tests::{api_backend, with_shop},
            },
            orchestrator::router,
        },
        testing::{
            api_server::ApiServer,
            folder::Folder,
            snapshot::{Cluster, policy},
        },
    };

    fn shop() -> ClusterKey {
        ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() }
    }

    /// Returns an API backend that manages the cluster `prod/shop` until the returned sender is dropped.
    async fn operator(
        server: &ApiServer,
        files: Option<Files>,
    ) -> (Arc<ApiBackend>, watch::Sender<Option<ClusterView>>) {
        let backend = ApiBackend { files, ..api_backend(server).await };
        let (view_sender, view) = watch::channel(None);
        let (queries, mut received) = mpsc::channel::<StateRequest>(4);
        backend
            .registry
            .open(&shop(), ClusterHandle::new(view, queries, watch::channel(ClusterResources::default()).1));
        let snapshot = Cluster::primary_and_replicas(1).look();
        let picture = Arc::new(ClusterState::new(snapshot, policy(), History::default(), None));
        tokio::spawn(async move {
            while let Some(ask) = received.recv().await {
                drop(ask.send(picture.clone()));
            }
        });
        (Arc::new(backend), view_sender)
    }

    async fn ask(api: &Router, path: &str) -> Value {
        let request = Request::get(format!("/api/{path}")).body(Body::empty()).unwrap();
        let response = api.clone().oneshot(request).await.unwrap();
        serde_json::from_slice(&to_bytes(response.into_body(), 1 << 20).await.unwrap()).unwrap()
    }

    #[tokio::test]
    async fn setting_is_applied_to_the_spec_and_removed_by_a_file_without_it() {
        let (server, folder) = (with_shop(), Folder::new().unwrap());
        let files = Files { folder: folder.path().to_owned(), reader: read };
        let (backend, _view_sender) = operator(&server, Some(files)).await;
        let api = router(backend);
        let spec = || server.object("mysqlclusters", "prod", "shop").unwrap()["spec"].clone();
        let before = spec();
        let text =
            r#"{ "RecoveryPeriodBlockSeconds": 60, "RecoverMasterClusterFilters": ["*"], "DiscoverySeeds": ["db-9"] }"#;
        fs::write(folder.path().join("a.json"), text).unwrap();
        fs::write(folder.path().join("none.json"), "{}").unwrap();

        let body = ask(&api, "reload-configuration?config=a.json").await;
        let report = [
            "applied: RecoveryPeriodBlockSeconds: spec.failover.blockPeriod: 1m",
            "not applied: DiscoverySeeds: a reload does not change this setting; edit the MysqlCluster or its Secret",
            "not applied: RecoverMasterClusterFilters: a reload does not change this setting; edit the MysqlCluster or its Secret",
        ];
        assert_eq!((&body["Code"], &body["Details"]), (&json!("OK"), &json!(report.join("\n"))));
        let mut expected = before.clone();
        expected["failover"] = json!({ "blockPeriod": "1m" });
        assert_eq!(spec(), expected);

        let registered = server.object("mysqlregistrations", "prod", "shop").unwrap();
        let entry = &registered["spec"]["changes"][0];
        assert_eq!((&entry["said"], &entry["by"]), (&json!("a.json"), &json!("the orchestrator API")), "{registered}");

        assert_eq!(ask(&api, "reload-configuration?config=none.json").await["Code"], "OK");
        assert_eq!(spec(), before);
    }

    #[tokio::test]
    async fn files_are_read_only_from_the_configured_directory() {
        let (server, outer) = (with_shop(), Folder::new().unwrap());
        let folder = outer.path().join("settings");
        fs::create_dir_all(folder.join("inner")).unwrap();
        let text = r#"{ "RecoveryPeriodBlockSeconds": 60 }"#;
        for file in ["beside.json", "settings/inner/a.json", "settings/.hidden", "settings/a.json"] {
            fs::write(outer.path().join(file), text).unwrap();
        }
        fs::write(folder.join("long.json"), text.to_owned() + &" ".repeat(1 << 17)).unwrap();
        fs::write(folder.join("wrong.json"), r#"{ "RecoveryPeriodBlockSeconds": -1 }"#).unwrap();
        let (backend, _view_sender) = operator(&server, Some(Files { folder, reader: read })).await;
        let api = router(backend);
        let whole = format!("{}/beside.json", outer.path().display());
        for (name, why) in [
            ("../beside.json", "a file name without a directory"),
            ("..%2Fbeside.json", "a file name without a directory"),
            ("%2E%2E", "a file name without a directory"),
            (whole.as_str(), "a file name without a directory"),
            ("inner/a.json", "a file name without a directory"),
            (".hidden", "a file name without a directory"),
            ("missing.json", "No such file"),
            ("inner", "not a regular file, or larger than"),
            ("long.json", "not a regular file, or larger than"),
            ("wrong.json", "is negative"),
        ] {
            let body = ask(&api, &format!("reload-configuration?config={name}")).await;
            assert!(body["Code"] == "ERROR" && body["Message"].as_str().unwrap().contains(why), "{name}: {body}");
        }
        let (off, _view_sender) = operator(&server, None).await;
        let body = ask(&router(off), "reload-configuration?config=a.json").await;
        let why = "a.json was not applied, because the operator is not configured to read orchestrator files; \
                   convert it with `baton import orchestrator a.json`";
        assert_eq!((&body["Code"], &body["Message"]), (&json!("ERROR"), &json!(why)));
        assert!(server.object("mysqlclusters", "prod", "shop").unwrap()["spec"]["failover"].is_null());
    }
}
