//! Runs the clients of `tests/drivers`, which use real drivers and their pools.

use std::{io, path::Path, process::Stdio};

use baton_core::model::id::ServerAddr;
use serde::Deserialize;
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

use super::process::run;

/// The names of six of the launchers. The length is a part of the library's interface.
const DRIVERS: [&str; 6] = ["connector-j", "go", "mysql2", "pymysql", "pdo", "mysql-client"];
const MORE_DRIVERS: [&str; 2] = ["mariadb-j", "sqlx"];

/// The result of one client.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// Number of confirmed commits.
    pub committed: u64,
    /// The first errors.
    pub errors: Vec<String>,
    /// The longest transfer, in milliseconds.
    pub longest_ms: u64,
}

/// Where and as whom the clients log in.
#[derive(Debug, Clone, Copy)]
pub struct Login<'a> {
    /// The addresses, which the clients use in turn.
    pub addresses: &'a [ServerAddr],
    /// The user name, which is also the name of the database, and the password.
    pub account: (&'a str, &'a str),
    /// The CA of the server's certificate.
    pub ca: &'a Path,
}

/// Running clients. They are killed when this is dropped.
#[derive(Debug)]
pub struct Drivers(Vec<(String, Child, Lines<BufReader<ChildStdout>>)>);

impl Drivers {
    /// Starts every driver in each of the `modes`, which say whether to use TLS and prepared statements. Returns when each
    /// of the `connections` of each client has committed.
    ///
    /// # Errors
    /// Fails if a client cannot be installed, or exits.
    pub async fn start(login: Login<'_>, modes: &[(bool, bool)], connections: u32, pause_ms: u32) -> io::Result<Self> {
        let folder = run(concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/drivers/fetch.sh"), &[])?;
        let (all, mut clients) = (
            DRIVERS.iter().chain(&MORE_DRIVERS).flat_map(|driver| modes.iter().map(move |mode| (driver, mode))),
            Vec::new(),
        );
        for ((driver, (tls, prepared)), address) in all.zip(login.addresses.iter().cycle()) {
            let name =
                format!("{driver}{}{}", if *tls { ", TLS" } else { "" }, if *prepared { ", prepared" } else { "" });
            let mut command = Command::new(Path::new(folder.trim()).join("bin").join(driver));
            let numbers = [
                ("DB_PORT", address.port().into()),
                ("PREPARED", (*prepared).into()),
                ("CONNECTIONS", connections),
                ("PAUSE_MS", pause_ms),
            ];
            command.envs(numbers.map(|(name, number): (_, u32)| (name, number.to_string())));
            let (user, password) = login.account;
            command.envs([
                ("DB_HOST", address.host()),
                ("DB_USER", user),
                ("DB_PASSWORD", password),
                ("DB_NAME", user),
                ("CLIENT_NAME", &name),
            ]);
            command.envs(tls.then_some(("DB_CA", login.ca))).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.kill_on_drop(true).spawn()?;
            let mut lines = BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?).lines();
            lines.next_line().await?.ok_or_else(|| io::Error::other(format!("{name} has exited")))?;
            clients.push((name, child, lines));
        }
        Ok(Self(clients))
    }

    /// Stops the clients, and returns the name and the result of each.
    ///
    /// # Errors
    /// Fails if a client has exited without a result.
    pub async fn stop(mut self) -> io::Result<Vec<(String, Summary)>> {
        self.0.iter_mut().for_each(|(_, child, _)| drop(child.stdin.take()));
        let mut summaries = Vec::new();
        for (name, _child, mut lines) in self.0 {
            let line = lines.next_line().await?.ok_or_else(|| io::Error::other(format!("{name} has no result")))?;
            summaries.push((name, serde_json::from_str(&line)?));
        }
        Ok(summaries)
    }
}
