//! Runs a real Consul on loopback ports, with ACLs that deny everything by default.

use std::{fs, time::Duration};

use serde_json::json;

use super::{
    conda,
    folder::Folder,
    process::{Process, run},
    servers::FixtureError,
    topology::{eventually, free_port},
};

/// Management token with all permissions.
const MASTER: &str = "4f1a2b3c-0000-4000-8000-000000000001";
/// Token that may write only the keys under [`PREFIX`].
pub const TOKEN: &str = "4f1a2b3c-0000-4000-8000-000000000002";
/// Key prefix that the restricted token may write.
pub const PREFIX: &str = "mysql/master/";

/// A Consul agent in development mode, without persistent state. Stops when dropped.
#[derive(Debug)]
pub struct Consul {
    /// URL of the HTTP API, as `http://HOST:PORT`.
    pub url: String,
    _folder: Folder,
    _process: Process,
}

impl Consul {
    /// Starts Consul and creates the restricted token. Returns `None` if micromamba, which installs Consul, is not
    /// available.
    ///
    /// # Errors
    /// Fails if Consul cannot be installed or does not start.
    pub async fn start() -> Result<Option<Self>, FixtureError> {
        let Some(program) = conda::program("consul")? else { return Ok(None) };
        let folder = Folder::new()?;
        let [http, serf, server] = [free_port()?.port(), free_port()?.port(), free_port()?.port()];
        let acl = json!({ "enabled": true, "default_policy": "deny", "tokens": { "master": MASTER } });
        let ports = json!({ "http": http, "serf_lan": serf, "server": server, "serf_wan": -1, "dns": -1, "grpc": -1 });
        let config = folder.path().join("consul.json");
        fs::write(&config, json!({ "acl": acl, "ports": ports }).to_string())?;
        let args = ["agent", "-dev", "-config-file", &config.to_string_lossy()].map(str::to_owned);
        let process = Process::start(&program, &args, &folder.path().join("log"))?;
        let consul = Self { url: format!("http://127.0.0.1:{http}"), _folder: folder, _process: process };
        let rules = format!(r#"key_prefix "{PREFIX}" {{ policy = "write" }}"#);
        let policy = json!({ "Name": "baton", "Rules": rules }).to_string();
        // Consul responds to requests before it can store anything, so wait for a write to succeed.
        let ready = async || Ok(consul.put("acl/policy", &policy).is_ok());
        eventually("Consul is ready", Duration::from_secs(120), ready).await?;
        let token = json!({ "SecretID": TOKEN, "Policies": [{ "Name": "baton" }] });
        consul.put("acl/token", &token.to_string())?;
        Ok(Some(consul))
    }

    fn put(&self, path: &str, body: &str) -> Result<String, FixtureError> {
        let (token, url) = (format!("X-Consul-Token: {MASTER}"), format!("{}/v1/{path}", self.url));
        Ok(run("curl", &["-sSf", "-X", "PUT", "-H", &token, "--data-binary", body, &url])?)
    }

    /// Writes a key with the management token, as another Consul user might.
    ///
    /// # Errors
    /// Fails if Consul rejects the write.
    pub fn write(&self, key: &str, value: &str) -> Result<(), FixtureError> {
        self.put(&format!("kv/{key}"), value).map(drop)
    }

    /// Returns the value of a key, or `None` if it does not exist.
    pub fn read(&self, key: &str) -> Option<String> {
        let (token, url) = (format!("X-Consul-Token: {MASTER}"), format!("{}/v1/kv/{key}?raw", self.url));
        run("curl", &["-sSf", "-H", &token, &url]).ok()
    }
}
