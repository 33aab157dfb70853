//! Tests the export of errant transactions to object storage. The `baton` binary runs as a process with the export
//! Job's environment, against a real MySQL server and a real S3 service.

use std::{collections::BTreeMap, path::Path, process::Stdio, time::Duration};

use baton::{
    api::MysqlClusterSpec,
    backup::export::Manifest,
    controllers::quarantine::export_job::{Export, settings_of},
    core::model::{
        gtid::GtidSet,
        id::ClusterKey,
        quarantine::{Acknowledged, Quarantined},
    },
    k8s::jobs::Work,
    testing::{
        folder::Folder,
        process::run,
        series::Series,
        servers::Server,
        storage::{KEY, KEY_ID, Storage},
        topology::{Options, Topology},
    },
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::watch,
    time::timeout,
};

const BUCKET: &str = "saved";
const PREFIX: &str = "env=test/mysql";
/// Number of 1 MB rows, enough for an upload with several parts.
const ROWS: usize = 20;

struct Job {
    args: Vec<String>,
    env: BTreeMap<String, String>,
    place: String,
}

impl Job {
    /// Builds the Job's command as the operator does, and resolves its Secret references as the kubelet would.
    fn new(one: &Quarantined, storage: &Storage, backup: &Value) -> Self {
        let endpoint = format!("https://127.0.0.1:{}", storage.port());
        let s3 = json!({ "bucket": BUCKET, "prefix": PREFIX, "endpoint": endpoint, "secretName": "storage" });
        let spec = json!({ "credentials": { "secretName": "server" }, "failover": { "export": { "s3": s3 } }, "backup": backup });
        let spec: MysqlClusterSpec = serde_json::from_value(spec).unwrap();
        let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
        let settings = settings_of(&spec, &BTreeMap::new()).unwrap();
        let export = Export::of(&key, "uid", &settings, one).unwrap();
        let Work::Program(program) = export.task(&key, "uid", &settings, one).work else {
            panic!("the export Job must run the baton binary")
        };
        let certificate = storage.certificate().unwrap();
        let secrets = BTreeMap::from([
            (("server", "username"), "baton"),
            (("server", "password"), "baton"),
            (("storage", "access-key-id"), KEY_ID),
            // A Secret created with `kubectl create secret --from-file` often has a trailing newline.
            (("storage", "secret-access-key"), concat!("storage-key", "\n")),
            (("storage", "ca.crt"), &certificate),
            (("backup-key", "identity"), include_str!("../../crates/baton-backup/tests/format-1/key.txt")),
        ]);
        let value = |variable: &k8s_openapi::api::core::v1::EnvVar| {
            let source = variable.value_from.as_ref().and_then(|source| source.secret_key_ref.as_ref());
            let Some(source) = source else { return variable.value.clone() };
            let found = secrets.get(&(source.name.as_str(), source.key.as_str())).map(|text| (*text).to_owned());
            assert!(found.is_some() || source.optional == Some(true), "{source:?}");
            found
        };
        let env = program.env.iter().filter_map(|variable| Some((variable.name.clone(), value(variable)?))).collect();
        Self { args: program.args, env, place: export.place }
    }

    fn with(&self, name: &str, value: &str) -> Self {
        let mut env = self.env.clone();
        env.insert(name.to_owned(), value.to_owned()).unwrap();
        Self { args: self.args.clone(), env, place: self.place.clone() }
    }

    fn command(&self, folder: &Path) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_baton"));
        command.args(&self.args).envs(&self.env).env("BATON_FOLDER", folder).kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs the Job in an empty folder, as a new pod would, and returns its output.
    async fn run(&self) -> Result<String, String> {
        let folder = Folder::new().unwrap();
        let output = timeout(Duration::from_secs(120), self.command(folder.path()).output()).await.unwrap().unwrap();
        let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!printed.contains(KEY) && !printed.contains(KEY_ID), "{printed}");
        if output.status.success() { Ok(printed) } else { Err(printed) }
    }
}

/// Starts a proxy to the storage that stalls after forwarding `bytes` bytes. Returns its port, and a flag that is set
/// when it stalls.
async fn narrow(storage: &Storage, bytes: usize) -> (u16, watch::Receiver<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, storage) = (listener.local_addr().unwrap().port(), storage.port());
    let (stuck, seen) = watch::channel(false);
    tokio::spawn(async move {
        let mut left = bytes;
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(("127.0.0.1", storage)).await.unwrap();
            let ((mut from, mut back), (mut answers, mut to)) = (client.into_split(), server.into_split());
            tokio::spawn(async move { copy(&mut answers, &mut back).await });
            let mut buffer = vec![0; 64 * 1024];
            while let Ok(read @ 1..) = from.read(&mut buffer).await {
                left = left.saturating_sub(read);
                if left == 0 {
                    stuck.send_replace(true);
                    std::future::pending::<()>().await;
                }
                to.write_all(&buffer[..read]).await.unwrap();
            }
        }
    });
    (port, seen)
}

async fn executed(server: &Server) -> GtidSet {
    server.value("SELECT @@global.gtid_executed").await.unwrap().parse().unwrap()
}

async fn is_encrypted_with_the_key_of_the_backups(one: &Quarantined, storage: &Storage, bucket: &Path) {
    let backup = json!({ "volume": { "claimName": "backups" }, "encryption": { "secretName": "backup-key" } });
    let job = Job::new(one, storage, &backup);
    job.run().await.unwrap();
    let stored = std::fs::read(bucket.join(job.place.strip_prefix("s3://saved/").unwrap())).unwrap();
    assert!(stored.starts_with(b"age-encryption.org/v1\n") && stored.len() > ROWS * 1_000_000);
    assert!(!String::from_utf8_lossy(&stored).contains("xxxxxxxxxxxxxxxx"));
}

#[tokio::test]
async fn errant_transactions_are_exported_to_object_storage() {
    let options = Options { durable: false, ..Options::new(Series::Mysql97, 0) };
    let (topology, storage) = tokio::join!(Topology::start(&options), Storage::start());
    let (mut topology, storage) = (topology.unwrap(), storage.unwrap());
    let server = &topology.servers[0];
    server.query("CREATE TABLE app.t (id INT PRIMARY KEY, text LONGTEXT) ENGINE = InnoDB").await.unwrap();
    let before = executed(server).await;
    for id in 0..ROWS {
        server.query(&format!("INSERT INTO app.t VALUES ({id}, REPEAT('x', 1000000))")).await.unwrap();
    }
    let extra = executed(server).await.subtract(&before);
    let one = Quarantined {
        server: server.addr().clone(),
        version: "9.7.0".parse().unwrap(),
        record: Some("shop-7".to_owned()),
        extra: Some(extra.clone()),
        acknowledged: Acknowledged::Impossible,
        reason: String::new(),
    };
    let job = Job::new(&one, &storage, &Value::Null);

    // Storage misconfigurations are reported before the Job connects to MySQL.
    for (name, value, words) in [
        ("BATON_S3_SECRET_ACCESS_KEY", "wrong", "SignatureDoesNotMatch: "),
        ("BATON_S3_ACCESS_KEY_ID", "unknown", "XAdminUserNotFound: "),
        ("BATON_S3_BUCKET", "missing", "NoSuchBucket: "),
    ] {
        let error = job.with(name, value).run().await.unwrap_err();
        assert!(error.contains("s3://") && error.contains(&format!(".json: {words}")), "{error}");
    }
    let bucket = storage.bucket(BUCKET).unwrap();

    // Killing the Job during the upload leaves no object that could be mistaken for a complete export.
    let (port, mut stuck) = narrow(&storage, 18_000_000).await;
    let folder = Folder::new().unwrap();
    let narrow = job.with("BATON_S3_ENDPOINT", &format!("https://127.0.0.1:{port}"));
    let mut dying = narrow.command(folder.path()).spawn().unwrap();
    timeout(Duration::from_secs(120), stuck.wait_for(|stuck| *stuck)).await.unwrap().unwrap();
    dying.kill().await.unwrap();
    let file = bucket.join(job.place.strip_prefix("s3://saved/").unwrap());
    let manifest = file.with_extension("json");
    assert!(folder.path().join(file.file_name().unwrap()).exists(), "the Job must have been killed during the upload");
    assert!(!file.exists() && !manifest.exists());

    let printed = job.run().await.unwrap();
    assert!(printed.contains(&job.place), "{printed}");
    let stored: Manifest = serde_json::from_slice(&std::fs::read(&manifest).unwrap()).unwrap();
    assert_eq!((stored.count, stored.transactions.parse::<GtidSet>().unwrap()), (ROWS as u64, extra));
    let reader = Series::Mysql97.binlog_reader().unwrap();
    let args = ["--verify-binlog-checksum", "--base64-output=DECODE-ROWS", "--verbose", &file.to_string_lossy()];
    let text = run(&reader.to_string_lossy(), &args).unwrap();
    assert_eq!(text.matches("### INSERT INTO `app`.`t`").count(), ROWS);

    is_encrypted_with_the_key_of_the_backups(&one, &storage, &bucket).await;

    // A damaged object is detected and uploaded again. If the export is complete, the Job succeeds without the MySQL
    // server.
    let whole = std::fs::read(&file).unwrap();
    std::fs::write(&file, [&whole[..whole.len() - 1], b"?"].concat()).unwrap();
    job.run().await.unwrap();
    assert!(std::fs::read(&file).unwrap() == whole);
    topology.servers[0].crash().unwrap();
    job.run().await.unwrap();
    std::fs::remove_file(&manifest).unwrap();
    let error = job.run().await.unwrap_err();
    assert!(error.contains(&format!("{}: connection refused", one.server)), "{error}");
}
