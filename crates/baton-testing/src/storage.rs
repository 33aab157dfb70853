//! Runs a real S3-compatible object store with TLS on a loopback port. Each bucket is a directory.

use std::{
    fs, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::net::TcpStream;

use super::{
    folder::Folder,
    process::{Process, run},
    servers::FixtureError,
    topology::{eventually, free_port},
};

/// Access key ID that the store accepts.
pub const KEY_ID: &str = "storage-key-id";
/// Secret access key that the store accepts.
pub const KEY: &str = "storage-key";

/// A running object store. Stops when dropped.
#[derive(Debug)]
pub struct Storage {
    port: u16,
    folder: Folder,
    _process: Process,
}

impl Storage {
    /// Starts an empty store. Builds the program first if necessary, which takes minutes once per machine.
    ///
    /// # Errors
    /// Fails if the program cannot be built or does not start.
    pub async fn start() -> Result<Self, FixtureError> {
        Self::start_at(Ipv4Addr::LOCALHOST).await
    }

    /// Like [`Storage::start`], on another address of this network namespace.
    ///
    /// # Errors
    /// Fails if the program cannot be built or does not start.
    pub async fn start_at(ip: Ipv4Addr) -> Result<Self, FixtureError> {
        let program = run(concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/s3/build.sh"), &[])?;
        let program = Path::new(program.trim()).join("versitygw");
        let folder = Folder::new()?;
        let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
        fs::create_dir(path("buckets"))?;
        fs::create_dir(path("metadata"))?;
        certify(ip, &path("key.pem"), &path("cert.pem"))?;
        let port = free_port()?.port();
        let listen = format!("{ip}:{port}");
        let (key, certificate, metadata, buckets) =
            (path("key.pem"), path("cert.pem"), path("metadata"), path("buckets"));
        let args = ["--port", &listen, "--access", KEY_ID, "--secret", KEY, "--cert", &certificate, "--key", &key];
        let backend = ["--quiet", "posix", "--sidecar", &metadata, &buckets];
        let args: Vec<_> = args.iter().chain(&backend).map(|arg| (*arg).to_owned()).collect();
        let process = Process::start(&program.to_string_lossy(), &args, Path::new(&path("log")))?;
        let answers = async || Ok(TcpStream::connect((ip, port)).await.is_ok());
        eventually("the S3 service accepts connections", Duration::from_secs(120), answers).await?;
        Ok(Self { port, folder, _process: process })
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the store's self-signed certificate, which clients must trust.
    ///
    /// # Errors
    /// Fails if the certificate file cannot be read.
    pub fn certificate(&self) -> io::Result<String> {
        fs::read_to_string(self.folder.path().join("cert.pem"))
    }

    /// Returns the directory of a bucket, creating it if necessary.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn bucket(&self, name: &str) -> io::Result<PathBuf> {
        let path = self.folder.path().join("buckets").join(name);
        fs::create_dir_all(&path)?;
        Ok(path)
    }
}

fn certify(ip: Ipv4Addr, key: &str, certificate: &str) -> io::Result<()> {
    // This is how people make one: it is marked as a CA, and has no subjectAltName.
    let request = format!("req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN={ip}");
    let files = ["-keyout", key, "-out", certificate];
    run("openssl", &request.split_whitespace().chain(files).collect::<Vec<_>>()).map(drop)
}
