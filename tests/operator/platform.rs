//! Runs the example platform (`manifests/examples/platform`) with only its addresses and passwords replaced. Uses a
//! real inventory, DNS server and proxy, and checks the notifications before and after every change of primary.

use std::{fs, path::Path, time::Duration};

use baton::testing::{
    folder::Folder,
    name_server::{NameServer, example},
    process::{Process, run},
    servers::{Account, Server},
    topology::Topology,
    writers::{Config, Writers},
};
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};

use super::{
    fixture::{API_SERVER, Fixture, free_address, request, root, servers, servers_apart},
    hooks::{WITH_JOBS, kubelet},
};

const NAME: &str = "shop.db.example";

/// Message with which the platform's hook vetoes a change of primary.
const UNDER_MAINTENANCE: &str = "shop is under maintenance by ann";

fn is_at_work(status: &Value) -> bool {
    status["message"].as_str().is_some_and(|why| why.contains(UNDER_MAINTENANCE))
}

/// Executes an SQL file as the `mysql` client does, including `DELIMITER` commands.
async fn source(server: &Server, text: &str) {
    let mut delimiter = ";";
    let mut statement = String::from("USE platform;");
    let mut session = server.connect(Account::Baton).await.unwrap();
    for line in text.lines().filter(|line| !line.starts_with("--")) {
        if let Some(other) = line.strip_prefix("DELIMITER ") {
            delimiter = other;
        } else if let Some(end) = line.strip_suffix(delimiter) {
            statement.push_str(end);
            session.query_drop(std::mem::take(&mut statement)).await.unwrap();
        } else {
            statement.extend([line, "\n"]);
        }
    }
}

struct Platform {
    database: Topology,
    names: NameServer,
    proxy: String,
    folder: Folder,
    _programs: [Process; 2],
}

impl Platform {
    /// Starts the services from `stack.yaml` as local processes and applies the example's manifests for the servers in
    /// `shop`.
    async fn start(fixture: &Fixture, shop: &Topology) -> Self {
        let (database, names, folder) =
            (servers(0, &[]).await, NameServer::start().await.unwrap(), Folder::new().unwrap());
        let [proxy, admin, messages] = [(); 3].map(|()| free_address());
        let [first, second, third] = [0, 1, 2].map(|index| shop.servers[index].addr().clone());
        let shop = [("192.0.2.11", first), ("192.0.2.12", second), ("192.0.2.13", third)];
        let write = |file: &str, words: &[(&str, &str)]| {
            let path = folder.path().join(file);
            fs::write(&path, example(file, words).unwrap()).unwrap();
            path.to_string_lossy().into_owned()
        };

        let rows =
            shop.clone().map(|(ip, addr)| (format!("'{ip}', 3306"), format!("'{}', {}", addr.host(), addr.port())));
        let rows: Vec<_> = rows.iter().map(|(ip, addr)| (&**ip, &**addr)).collect();
        write("platform.sql", &rows);
        let server = &database.servers[0];
        for statement in [
            "CREATE DATABASE platform",
            "CREATE USER platform IDENTIFIED BY 'change-me-as-well'",
            "GRANT ALL ON platform.* TO platform",
        ] {
            server.query(statement).await.unwrap();
        }
        source(server, &fs::read_to_string(folder.path().join("platform.sql")).unwrap()).await;

        let first = shop[0].1.to_string();
        let words = [("0.0.0.0:3306", &*proxy), ("0.0.0.0:9999", &admin), ("192.0.2.11:3306", &first)];
        let config = write("haproxy.cfg", &words);
        let program = run(&root().join("dev/debian/fetch.sh").to_string_lossy(), &["haproxy"]).unwrap();
        let haproxy = Path::new(program.trim()).join("haproxy").to_string_lossy().into_owned();
        let haproxy =
            Process::start(&haproxy, &["-db".into(), "-f".into(), config], &folder.path().join("haproxy.log"));
        let script = write("messages.py", &[]);
        let (_, port) = messages.rsplit_once(':').unwrap();
        let receiver = Process::start("python3", &[script, port.to_owned()], &folder.path().join("messages"));

        let addr = server.addr();
        let place = format!("host: {}, port: \"{}\"", addr.host(), addr.port());
        let words = [
            ("host: platform-mysql.default, port: \"3306\"", &*place),
            ("change-me-too", "repl"),
            ("password: change-me,", "password: baton,"),
        ];
        write("secrets.yaml", &words);
        let words = [("platform-dns.default:53", names.addr()), ("platform-messages:8080", &messages)];
        write("fleet.yaml", &[&words[..], &[("platform-haproxy.default:9999", &admin)]].concat());
        for file in ["stack.yaml", "kustomization.yaml", "knot.conf", "db.example.zone"] {
            write(file, &[]);
        }
        run("kubectl", &["-n", fixture.namespace(), "apply", "-k", &folder.path().to_string_lossy()]).unwrap();
        Self { database, names, proxy, folder, _programs: [haproxy.unwrap(), receiver.unwrap()] }
    }

    /// Returns the messages that the chat and monitoring endpoints have received, one per line.
    fn notifications(&self) -> Vec<String> {
        let contents = fs::read_to_string(self.folder.path().join("messages")).unwrap();
        contents.lines().map(str::to_owned).collect()
    }

    /// Returns the newest row of `platform.jobs`, with one line for each column that is not NULL.
    async fn job(&self) -> String {
        let columns = "status mode reason requested_by domain old_primary new_primary log begun ended details";
        let columns: Vec<_> = columns.split(' ').map(|column| format!("CONCAT('{column}: ', {column})")).collect();
        let columns = columns.join(", ");
        let job = format!("SELECT CONCAT_WS('\\n', {columns}) FROM platform.jobs ORDER BY id DESC LIMIT 1");
        self.database.servers[0].value(&job).await.unwrap().replace(": \n", ":\n")
    }

    /// Returns the server that the platform has marked for backups.
    async fn backups(&self) -> String {
        let backups = "SELECT GROUP_CONCAT(ip, ':', port) FROM platform.servers WHERE backups";
        self.database.servers[0].value(backups).await.unwrap()
    }

    /// Adds or removes the platform's maintenance entry that says that Ann is working on the cluster.
    async fn at_work(&self, is: bool) {
        let ends = "DELETE FROM platform.maintenance";
        let begins = "INSERT INTO platform.maintenance VALUES ('shop', 'ann')";
        self.database.servers[0].query(if is { begins } else { ends }).await.unwrap();
    }
}

/// The cluster `shop` with its operator and the platform.
struct Stage {
    fixture: Fixture,
    platform: Platform,
    shop: Topology,
    /// `host:port` of the servers: the initial primary, the backup server, and a server that must not be promoted.
    servers: [String; 3],
}

impl Stage {
    /// Starts writers that connect only through the proxy.
    async fn clients(&self, run: u64) -> Writers {
        let config = Config::new(vec![self.platform.proxy.parse().unwrap()]);
        Writers::start(Config { writers: 2, run, ..config }).await.unwrap()
    }

    /// Waits until the DNS name points to `to` and the clients write to a server other than `from` through the proxy.
    async fn moved(&self, clients: Writers, from: &str, to: &str) {
        self.dns_points_to(to).await;
        let bound = Duration::from_secs(120);
        assert!(clients.written_elsewhere(from, clients.mark("moved"), bound).await.is_some(), "clients follow");
        clients.stop().await;
    }

    async fn dns_points_to(&self, to: &str) {
        let wanted = format!("{NAME}. 5 A {}", to.rsplit_once(':').unwrap().0);
        let dns_points_to = async || self.platform.names.records(NAME) == [wanted.clone()];
        self.fixture.until(&format!("{NAME} points to {to}"), dns_points_to).await;
    }

    /// Waits for the `COUNT` chat and monitoring messages that follow the first `before`.
    async fn notifications<const COUNT: usize>(&self, before: usize) -> [String; COUNT] {
        let notifications = || self.platform.notifications().split_off(before);
        self.fixture.until(&format!("{COUNT} more messages"), async || notifications().len() >= COUNT).await;
        notifications().try_into().unwrap()
    }

    /// Forces a failover and returns its final status.
    async fn force(&self, name: &str) -> Value {
        self.fixture.kubernetes.apply("MysqlFailover", request(name, "shop", None)).await.unwrap();
        let ended = |status: &Value| ["Refused", "Failed", "Succeeded"].iter().any(|phase| status["phase"] == *phase);
        self.fixture.record(name, "ended", ended).await
    }

    /// Waits for a failover whose status satisfies `is`.
    async fn failover(&self, what: &str, is: impl Fn(&Value) -> bool) {
        let found = async || {
            let all = self.fixture.kubernetes.list("MysqlFailover").await.unwrap();
            all.iter().any(|object| is(&object.data["status"]))
        };
        self.fixture.until(what, found).await;
    }

    /// Asserts that the newest job row starts with `job`. Returns a printable summary with that row and the messages
    /// after the first `before`.
    async fn shown(&self, what: &str, before: usize, job: &str) -> String {
        let (notifications, found) =
            (self.platform.notifications().split_off(before).join("\n"), self.platform.job().await);
        assert!(found.starts_with(job), "{found}\nis not\n{job}");
        format!("{what}:\n{notifications}\n{found}\n")
    }

    async fn a_switchover(&self) -> String {
        let [first, second, third] = &self.servers;
        let clients = self.clients(1).await;
        let asked = json!({ "clusterName": "shop", "requestedBy": "ann", "reason": "new kernel" });
        let status = self.fixture.switch_over("tonight", asked).await;
        assert_eq!((&status["phase"], &status["to"]), (&json!("Succeeded"), &json!(second)), "{status:#}");
        self.moved(clients, first, second).await;
        let notifications = [
            format!(r#"Retail, {NAME}: {first} is switching over to {second}. ann: new kernel"}}"#),
            format!(r#"/monitoring/shop {{"primary": "{second}"}}"#),
            format!(r#"/chat {{"text": "{NAME}: Succeeded. {second} "}}"#),
        ];
        // The first two messages come from hooks for different events, which can run in either order.
        let mut received: [String; 3] = self.notifications(0).await;
        received[..2].sort();
        let (time, begins) = received[0].split_once("Z ").unwrap();
        assert!(time.starts_with(r#"/chat {"text": "20"#), "{time}");
        received[0] = begins.to_owned();
        assert_eq!(received, notifications);
        assert_eq!(self.platform.backups().await, *third);
        let job = format!("status: 1\nmode: Switchover\nreason: new kernel\nrequested_by: ann\ndomain: {NAME}\n");
        let job = format!("{job}old_primary: {first}\nnew_primary: {second}\nlog: mysqlswitchover/tonight\n");
        self.shown("A switchover", 0, &job).await
    }

    /// Requests a switchover that the platform vetoes. The job row of another running change must stay untouched.
    async fn a_refusal(&self) -> String {
        let jobs = &self.platform.database.servers[0];
        jobs.query("INSERT INTO platform.jobs (cluster, status, log) VALUES ('shop', 3, 'other')").await.unwrap();
        self.platform.at_work(true).await;
        let status = self.fixture.try_switchover("again").await;
        assert!(status["phase"] == "Refused" && is_at_work(&status), "{status:#}");
        let [over] = self.notifications(3).await;
        assert!(
            over.contains(&format!("{NAME}: Refused. ")) && over.contains(UNDER_MAINTENANCE),
            "the switchover must not start: {over}"
        );
        self.platform.at_work(false).await;
        assert_eq!(jobs.value("SELECT log FROM platform.jobs WHERE status = 3").await.unwrap(), "other");
        let [_, second, _] = &self.servers;
        let job = format!("status: 2\nmode: Switchover\nreason:\nrequested_by:\ndomain: {NAME}\n");
        let job = format!("{job}old_primary: {second}\nnew_primary:\nlog: mysqlswitchover/again\n");
        self.shown("A refused switchover", 3, &job).await
    }

    /// Forces a failover while the only eligible candidate hangs.
    async fn a_failure(&mut self) -> String {
        self.shop.servers[0].freeze().unwrap();
        let record = self.force("wrong").await;
        assert!(["Refused", "Failed"].iter().any(|phase| record["phase"] == *phase), "{record:#}");
        self.shop.servers[0].thaw().unwrap();
        let [_, second, _] = &self.servers;
        let [begins, over] = self.notifications(4).await;
        assert!(begins.contains("Forced") && over.contains(record["phase"].as_str().unwrap()), "{begins}\n{over}");
        let job = format!("status: 2\nmode: Forced\nreason: a drill\nrequested_by:\ndomain: {NAME}\n");
        let job = format!("{job}old_primary: {second}\nnew_primary:\nlog: mysqlfailover/wrong\n");
        // The failover ran for a few seconds without waiting for its job row. There must be one row, created before the
        // failover ended.
        let before = "SELECT CONCAT(COUNT(*), MIN(begun < ended)) FROM platform.jobs WHERE log = 'mysqlfailover/wrong'";
        let before = self.platform.database.servers[0].value(before).await.unwrap();
        assert_eq!(before, "11", "expected one row, created before the failover ended");
        self.shown("A failed failover", 4, &job).await
    }

    /// Adds the veto hook to `PreFailover`, then kills the primary while a maintenance entry exists.
    async fn a_veto(&mut self) -> String {
        let too = r#"[{"op": "add", "path": "/spec/template/hooks/0/events/-", "value": "PreFailover"}]"#;
        let patch = ["-n", self.fixture.namespace(), "patch", "myfl", "retail", "--type", "json", "-p", too];
        run("kubectl", &patch).unwrap();
        let asks = async || {
            let cluster = self.fixture.cluster("shop").await;
            let seen = cluster.data["status"]["observedGeneration"] == json!(cluster.metadata.generation);
            seen && cluster.data["spec"]["hooks"][0]["events"][1] == "PreFailover"
        };
        self.fixture.until("the veto hook is configured for PreFailover", asks).await;
        self.platform.at_work(true).await;
        self.shop.servers[1].crash().unwrap();
        self.failover("refused", |status| status["phase"] == "Refused" && is_at_work(status)).await;
        let [_, second, _] = &self.servers;
        let [over] = self.notifications(6).await;
        assert!(over.contains(&format!("{NAME}: Refused. ")) && over.contains(UNDER_MAINTENANCE), "{over}");
        let job = format!("status: 2\nmode: DeadPrimary\nreason:\nrequested_by:\ndomain: {NAME}\n");
        let job = format!("{job}old_primary: {second}\nnew_primary:\nlog: mysqlfailover/shop-");
        let shown = self.shown("A vetoed failover", 6, &job).await;
        assert!(shown.contains("\ndetails: vetoed by hook platform-check: "), "{shown}");
        self.platform.at_work(false).await;
        shown
    }

    /// With the maintenance entry gone, Baton must rerun the veto hook and replace the primary, which is still dead.
    async fn a_failover(&self, clients: Writers) -> String {
        let [first, second, third] = &self.servers;
        let refused = |status: &Value| ["Refused", "Failed"].iter().any(|phase| status["phase"] == *phase);
        self.failover("a new failover passes the veto hook", |status| {
            status["oldPrimary"] == json!(second) && !refused(status)
        })
        .await;
        let succeeded = |status: &Value| status["phase"] == "Succeeded" && status["newPrimary"] == json!(first);
        self.failover("failed over", succeeded).await;
        self.moved(clients, second, first).await;
        let notifications = self.notifications::<3>(7).await.join("\n");
        for part in [
            format!("Retail, {NAME}: DeadPrimary, {second} is being replaced"),
            format!(r#"/monitoring/shop {{"primary": "{first}"}}"#),
            format!("{NAME}: Succeeded. {first}"),
        ] {
            assert!(notifications.contains(&part), "{part}\n{notifications}");
        }
        assert_eq!(self.platform.backups().await, *third);
        let job = format!("status: 1\nmode: DeadPrimary\nreason:\nrequested_by:\ndomain: {NAME}\n");
        let job = format!("{job}old_primary: {second}\nnew_primary: {first}\nlog: mysqlfailover/shop-");
        self.shown("A failover", 7, &job).await
    }
}

#[tokio::test]
async fn example_platform_handles_switchovers_vetoes_and_failovers() {
    let _shared = API_SERVER.read().await;
    let shop = servers_apart().await;
    let fixture = Fixture::with("platform", WITH_JOBS).await;
    let platform = Platform::start(&fixture, &shop).await;
    let logs = Folder::new().unwrap();
    let _kubelet = kubelet(&fixture, &logs);
    let servers = [0, 1, 2].map(|index| shop.servers[index].addr().to_string());
    let mut stage = Stage { fixture, platform, shop, servers };
    stage.fixture.condition("shop", "FailoverReady", "True", "Ready").await;
    stage.dns_points_to(&stage.servers[0]).await;
    let mut shown = vec![stage.a_switchover().await, stage.a_refusal().await];
    shown.push(stage.a_failure().await);
    let clients = stage.clients(2).await;
    shown.push(stage.a_veto().await);
    shown.push(stage.a_failover(clients).await);
    // Print the output that the platform's README shows.
    println!("{}", shown.join("\n"));
    let delays = stage.fixture.logged("created the Job of a hook", "after_ms");
    println!("hook Jobs were created after these delays in ms: {}", Value::Array(delays));
}
