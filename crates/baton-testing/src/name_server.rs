//! Runs a real authoritative DNS server (Knot) on a loopback port. It uses the configuration of the example platform:
//! one zone that accepts TSIG-signed updates.

use std::{fs, io, path::Path, time::Duration};

use tokio::net::TcpStream;

use super::{
    folder::Folder,
    process::{Process, run},
    servers::FixtureError,
    topology::{eventually, free_port},
};

/// Name of the zone.
pub const ZONE: &str = "db.example";
/// TSIG key that may update the zone: name, algorithm and secret.
pub const KEY: [&str; 3] = ["baton", "hmac-sha256", "YmF0b24ga2VlcHMgbXlzcWwgYXZhaWxhYmxlLCBhbHdheXM="];

/// Reads a file from `manifests/examples/platform` and applies the text replacements in `words`.
///
/// # Errors
/// Fails if the file does not exist or lacks one of the texts to replace.
pub fn example(file: &str, words: &[(&str, &str)]) -> io::Result<String> {
    let text =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../manifests/examples/platform").join(file))?;
    words.iter().try_fold(text, |text, (word, other)| {
        let there = text.contains(word).then(|| text.replace(word, other));
        there.ok_or_else(|| io::Error::other(format!("{file} does not contain {word:?}")))
    })
}

/// A running DNS server. Stops when dropped.
#[derive(Debug)]
pub struct NameServer {
    addr: String,
    control: String,
    folder: Folder,
    _process: Process,
}

impl NameServer {
    /// Starts a server on a free port. Apart from the server's own records, the zone initially contains
    /// `mail.db.example`.
    ///
    /// # Errors
    /// Fails if the server cannot be installed or does not start.
    pub async fn start() -> Result<Self, FixtureError> {
        Self::start_at("127.0.0.1", free_port()?.port()).await
    }

    /// Starts a server on 127.0.0.53:53, so that programs can use it as their resolver: `resolv.conf` allows no other
    /// port. Only one such server can run at a time.
    ///
    /// # Errors
    /// Fails if the server cannot be installed or does not start.
    pub async fn start_for_everybody() -> Result<Self, FixtureError> {
        Self::start_at("127.0.0.53", 53).await
    }

    /// Starts the server on this address.
    pub async fn start_at(host: &str, port: u16) -> Result<Self, FixtureError> {
        let program = run(concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/debian/fetch.sh"), &["knotd"])?;
        let folder = Folder::new()?;
        let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
        let home = folder.path().to_string_lossy();
        let adapted =
            [("0.0.0.0@53", &*format!("{host}@{port}")), ("/config", &home), ("/storage", &home), ("/run/knot", &home)];
        fs::write(path("knot.conf"), example("knot.conf", &adapted)?)?;
        fs::write(path("db.example.zone"), example("db.example.zone", &[])?)?;
        let args = ["--config".to_owned(), path("knot.conf")];
        let control = Path::new(program.trim()).join("knotc").to_string_lossy().into_owned();
        let program = Path::new(program.trim()).join("knotd");
        let process = Process::start(&program.to_string_lossy(), &args, Path::new(&path("log")))?;
        let answers = async || Ok(TcpStream::connect((host, port)).await.is_ok());
        eventually("the DNS server accepts connections", Duration::from_secs(120), answers).await?;
        Ok(Self { addr: format!("{host}:{port}"), control, folder, _process: process })
    }

    /// Returns the records of `name`, each as `NAME TTL TYPE DATA`. The list is empty if there are none.
    pub fn records(&self, name: &str) -> Vec<String> {
        let config = self.folder.path().join("knot.conf").to_string_lossy().into_owned();
        let output =
            run(&self.control, &["--config", &config, "zone-read", ZONE, &format!("{name}.")]).unwrap_or_default();
        let records = output.lines().map(|line| line.trim_start_matches(&format!("[{ZONE}.] ")).to_owned());
        records.collect()
    }

    /// Points the A record of `name` to `address`, as an administrator would by hand.
    ///
    /// # Errors
    /// Fails if the server rejects the change.
    pub fn change(&self, name: &str, address: &str) -> io::Result<()> {
        let (config, name) = (self.folder.path().join("knot.conf"), format!("{name}."));
        let config = config.to_string_lossy();
        let knotc = |words: &[&str]| {
            let words: Vec<&str> = ["--config", &*config].into_iter().chain(words.iter().copied()).collect();
            run(&self.control, &words).map(drop)
        };
        knotc(&["zone-begin", ZONE])?;
        knotc(&["zone-unset", ZONE, &name, "A"])?;
        knotc(&["zone-set", ZONE, &name, "1", "A", address])?;
        knotc(&["zone-commit", ZONE])
    }

    /// Returns the listen address as `host:port`.
    pub fn addr(&self) -> &str {
        &self.addr
    }
}
