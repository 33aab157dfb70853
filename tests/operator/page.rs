//! Tests the web page's actions in a real browser, with a real operator and real servers. `page.mjs` plays the user: it
//! reads a command, performs it in the browser, and responds when the page shows the result.
//!
//! Screenshots of each action are saved in `target/tmp/page`.

use std::{path::Path, process::Stdio, time::Duration};

use baton::testing::{process::run, topology::Topology};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
    time::timeout,
};

use super::fixture::{API_SERVER, Fixture, curl, root, servers};

/// Timeout for one action, long enough for a switchover on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A simulated user with a browser.
struct User {
    _browser: Child,
    commands: ChildStdin,
    responses: Lines<BufReader<ChildStdout>>,
}

impl User {
    fn at(page: &str) -> Self {
        let folder =
            run(&root().join("dev/browser/fetch.sh").to_string_lossy(), &[]).expect("failed to fetch the browser");
        let screenshots = Path::new(env!("CARGO_TARGET_TMPDIR")).join("page");
        std::fs::create_dir_all(&screenshots).unwrap();
        let mut browser = Command::new("node");
        browser
            .arg(root().join("tests/operator/page.mjs"))
            .args([folder.trim(), page])
            .arg(screenshots)
            .kill_on_drop(true);
        let mut browser = browser.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (commands, responses) = (browser.stdin.take().unwrap(), browser.stdout.take().unwrap());
        Self { _browser: browser, commands, responses: BufReader::new(responses).lines() }
    }

    /// Performs an action in the browser and waits until the page shows its result.
    async fn does(&mut self, fixture: &Fixture, action: &str) {
        self.commands.write_all(format!("{action}\n").as_bytes()).await.unwrap();
        let response =
            timeout(TIMEOUT, self.responses.next_line()).await.expect("the browser did not respond in time").unwrap();
        let took = response.unwrap_or_else(|| panic!("the browser failed to perform {action}\n{}", fixture.log_tail()));
        println!("{action}: on the page {took} ms after it was done");
    }
}

async fn writable(topology: &Topology, index: usize) -> bool {
    topology.servers[index].value("SELECT NOT @@global.super_read_only").await.unwrap() == "1"
}

/// Returns the newest object of a kind.
async fn newest(fixture: &Fixture, kind: &str) -> Value {
    let all = fixture.kubernetes.list(kind).await.unwrap();
    let newest = all.into_iter().max_by_key(|object| object.metadata.creation_timestamp.clone());
    newest.unwrap_or_else(|| panic!("there is no {kind}")).data
}

#[tokio::test]
async fn web_page_actions_take_effect_on_the_servers() {
    let _shared = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let fixture = Fixture::new("page").await;
    fixture.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;
    let [first, second, third] = [0, 1, 2].map(|index| topology.servers[index].addr().to_string());
    let mut ada = User::at(&format!("http://{}/web/clusters/{}/shop", fixture.api, fixture.namespace()));

    ada.does(&fixture, &format!("switchover {second}")).await;
    assert!(writable(&topology, 1).await && !writable(&topology, 0).await);
    let asked = newest(&fixture, "MysqlSwitchover").await;
    assert_eq!((&asked["spec"]["requestedBy"], &asked["spec"]["reason"]), (&json!("web page"), &json!("new disk")));
    assert_eq!(fixture.kubernetes.list("MysqlSwitchover").await.unwrap().len(), 1, "the dry runs must be deleted");

    // Enabling its ACKs is the last restart of the old primary's receiver.
    let acks = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
                WHERE VARIABLE_NAME = 'Rpl_semi_sync_source_clients'";
    fixture.until("both replicas send ACKs", async || topology.servers[1].value(acks).await.unwrap() == "2").await;
    fixture.protected("shop", &second).await;
    fixture.condition("shop", "Replicating", "True", "Replicating").await;
    ada.does(&fixture, &format!("move {third} {first}")).await;
    let source = "SELECT PORT FROM performance_schema.replication_connection_configuration WHERE CHANNEL_NAME = ''";
    let port = topology.servers[0].addr().port().to_string();
    assert_eq!(topology.servers[2].value(source).await.unwrap(), port, "{}", fixture.log_tail());
    let history = curl(&["-s", &format!("http://{}/web/history", fixture.api)]).expect("a page");
    assert!(history.contains(&format!("Relocate on {third} to source {first}")), "{history}");

    let spec = async || fixture.cluster("shop").await.data["spec"].clone();
    ada.does(&fixture, &format!("maintain {third}")).await;
    let windows = spec().await["maintenance"].clone();
    assert_eq!((&windows[0]["reason"], &windows[0]["servers"]), (&json!("new disk"), &json!([third])), "{windows}");
    // Baton does not restart replication on a server that is under maintenance.
    ada.does(&fixture, &format!("stop {third}")).await;
    ada.does(&fixture, &format!("start {third}")).await;
    let downtime = format!("http://{}/api/begin-downtime/{}/bob/disk/1h", fixture.api, third.replace(':', "/"));
    curl(&["-s", "-f", &downtime]).expect("failed to begin the downtime");
    ada.does(&fixture, &format!("serve {third}")).await;
    assert!(spec().await["maintenance"].as_array().is_none_or(Vec::is_empty));
    let registered = fixture.kubernetes.get("MysqlRegistration", "shop").await.unwrap().unwrap().data;
    assert!(registered["spec"]["downtimes"].as_array().is_none_or(Vec::is_empty), "{registered}");

    ada.does(&fixture, "pause").await;
    assert_eq!(spec().await["paused"], true);
    ada.does(&fixture, "resume").await;
    assert_ne!(spec().await["paused"], true);

    ada.does(&fixture, &format!("failover {first}")).await;
    assert!(writable(&topology, 0).await && !writable(&topology, 1).await);
    ada.does(&fixture, "acknowledge").await;
    let records = fixture.kubernetes.list("MysqlFailover").await.unwrap();
    let noted = |record: &&kube::core::DynamicObject| {
        let notes = record.metadata.annotations.as_ref();
        notes.is_some_and(|notes| notes.get("mysql.baton.dev/acknowledged-by").is_some_and(|by| by == "web page"))
    };
    let noted: Vec<_> = records.iter().filter(noted).map(|record| &record.data["spec"]["cause"]).collect();
    assert!(matches!(noted[..], [cause] if cause["reason"] == "a drill (web page)"), "{noted:?}");
}
