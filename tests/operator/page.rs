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

use super::scene::{API_SERVER, Scene, curl, root, servers};

/// Timeout for one action, long enough for a switchover on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

/// A simulated user with a browser.
struct Person {
    _browser: Child,
    told: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Person {
    fn at(page: &str) -> Self {
        let folder =
            run(&root().join("dev/browser/fetch.sh").to_string_lossy(), &[]).expect("failed to fetch the browser");
        let pictures = Path::new(env!("CARGO_TARGET_TMPDIR")).join("page");
        std::fs::create_dir_all(&pictures).unwrap();
        let mut browser = Command::new("node");
        browser
            .arg(root().join("tests/operator/page.mjs"))
            .args([folder.trim(), page])
            .arg(pictures)
            .kill_on_drop(true);
        let mut browser = browser.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (told, answers) = (browser.stdin.take().unwrap(), browser.stdout.take().unwrap());
        Self { _browser: browser, told, answers: BufReader::new(answers).lines() }
    }

    /// Performs an action in the browser and waits until the page shows its result.
    async fn does(&mut self, scene: &Scene, deed: &str) {
        self.told.write_all(format!("{deed}\n").as_bytes()).await.unwrap();
        let answer =
            timeout(PATIENCE, self.answers.next_line()).await.expect("the browser did not respond in time").unwrap();
        let took = answer.unwrap_or_else(|| panic!("the browser failed to perform {deed}\n{}", scene.log_tail()));
        println!("{deed}: on the page {took} ms after it was done");
    }
}

async fn writable(topology: &Topology, index: usize) -> bool {
    topology.servers[index].value("SELECT NOT @@global.super_read_only").await.unwrap() == "1"
}

/// Returns the newest object of a kind.
async fn newest(scene: &Scene, kind: &str) -> Value {
    let all = scene.kubernetes.list(kind).await.unwrap();
    let newest = all.into_iter().max_by_key(|object| object.metadata.creation_timestamp.clone());
    newest.unwrap_or_else(|| panic!("there is no {kind}")).data
}

#[tokio::test]
async fn web_page_actions_take_effect_on_the_servers() {
    let _calm = API_SERVER.read().await;
    let topology = servers(2, &[]).await;
    let scene = Scene::new("page").await;
    scene.healthy("shop", &topology, &json!({ "discovery": { "follow": false } })).await;
    let [first, second, third] = [0, 1, 2].map(|index| topology.servers[index].addr().to_string());
    let mut ada = Person::at(&format!("http://{}/web/clusters/{}/shop", scene.api, scene.namespace()));

    ada.does(&scene, &format!("switchover {second}")).await;
    assert!(writable(&topology, 1).await && !writable(&topology, 0).await);
    let asked = newest(&scene, "MysqlSwitchover").await;
    assert_eq!((&asked["spec"]["requestedBy"], &asked["spec"]["reason"]), (&json!("web page"), &json!("new disk")));
    assert_eq!(scene.kubernetes.list("MysqlSwitchover").await.unwrap().len(), 1, "the dry runs must be deleted");

    ada.does(&scene, &format!("move {third} {first}")).await;
    let source = "SELECT PORT FROM performance_schema.replication_connection_configuration WHERE CHANNEL_NAME = ''";
    let port = topology.servers[0].addr().port().to_string();
    assert_eq!(topology.servers[2].value(source).await.unwrap(), port, "{}", scene.log_tail());
    let history = curl(&["-s", &format!("http://{}/web/history", scene.api)]).expect("a page");
    assert!(history.contains(&format!("Relocate on {third} to source {first}")), "{history}");

    let spec = async || scene.cluster("shop").await.data["spec"].clone();
    ada.does(&scene, &format!("maintain {third}")).await;
    let rests = spec().await["maintenance"].clone();
    assert_eq!((&rests[0]["reason"], &rests[0]["servers"]), (&json!("new disk"), &json!([third])), "{rests}");
    // Baton does not restart replication on a server that is under maintenance.
    ada.does(&scene, &format!("stop {third}")).await;
    ada.does(&scene, &format!("start {third}")).await;
    let downtime = format!("http://{}/api/begin-downtime/{}/bob/disk/1h", scene.api, third.replace(':', "/"));
    curl(&["-s", "-f", &downtime]).expect("failed to begin the downtime");
    ada.does(&scene, &format!("serve {third}")).await;
    assert!(spec().await["maintenance"].as_array().is_none_or(Vec::is_empty));
    let registered = scene.kubernetes.get("MysqlRegistration", "shop").await.unwrap().unwrap().data;
    assert!(registered["spec"]["downtimes"].as_array().is_none_or(Vec::is_empty), "{registered}");

    ada.does(&scene, "pause").await;
    assert_eq!(spec().await["paused"], true);
    ada.does(&scene, "resume").await;
    assert_ne!(spec().await["paused"], true);

    ada.does(&scene, &format!("failover {first}")).await;
    assert!(writable(&topology, 0).await && !writable(&topology, 1).await);
    ada.does(&scene, "acknowledge").await;
    let records = scene.kubernetes.list("MysqlFailover").await.unwrap();
    let noted = |record: &&kube::core::DynamicObject| {
        let notes = record.metadata.annotations.as_ref();
        notes.is_some_and(|notes| notes.get("mysql.baton.dev/acknowledged-by").is_some_and(|by| by == "web page"))
    };
    let noted: Vec<_> = records.iter().filter(noted).map(|record| &record.data["spec"]["cause"]).collect();
    assert!(matches!(noted[..], [cause] if cause["reason"] == "a drill (web page)"), "{noted:?}");
}
