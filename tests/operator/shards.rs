//! Four operator replicas that share the clusters.

use std::collections::BTreeMap;

use baton::{
    core::{
        model::id::ClusterKey,
        shards::{assign, shard_of},
    },
    testing::{folder::Folder, kubernetes::Operator, process::Signal},
};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, TIMEOUT, curl, free_address, program, servers};

const SHARDS: u16 = 8;

struct Replica {
    operator: Operator,
    health: String,
    metrics: String,
    api: String,
}

impl Replica {
    fn start(fixture: &Fixture, folder: &Folder, name: &str) -> Self {
        let [health, metrics, admin, api] = [(); 4].map(|()| free_address());
        let namespace = fixture.namespace();
        let args = format!(
            "operator --namespace {namespace} --lease-namespace {namespace} --pod-name {name} --lease-tier Standard \
             --shards {SHARDS} --pod-ip 127.0.0.1 --health-address {health} --metrics-address {metrics} \
             --admin-address {admin} --api-address {api}"
        );
        let args: Vec<_> = args.split(' ').map(str::to_owned).collect();
        let operator = Operator::start_on(None, &program(), &args, &[], &folder.path().join(name)).unwrap();
        operator.restart_on_lost_lease();
        Self { operator, health, metrics, api }
    }

    fn shards_led(&self) -> Option<usize> {
        get(&self.metrics, "metrics")?.lines().find_map(|line| line.strip_prefix("baton_shards_led ")?.parse().ok())
    }

    /// Returns whether the replica leads the cluster, or `None` if it does not probe it.
    fn leads(&self, live_path: &str) -> Option<bool> {
        serde_json::from_str::<Value>(&get(&self.health, live_path)?).ok()?["leads"].as_bool()
    }
}

fn get(address: &str, path: &str) -> Option<String> {
    curl(&["-sf", "--max-time", "30", &format!("http://{address}/{path}")])
}

/// The running replicas, and the path at which they report on the cluster under test.
struct Group {
    replicas: BTreeMap<String, Replica>,
    live_path: String,
}

impl Group {
    /// Returns the leader of the cluster. Two leaders are a failure, unless the first has stepped down in the meantime.
    fn leader(&self) -> Option<&String> {
        let leads = |(_, replica): &(&String, &Replica)| replica.leads(&self.live_path) == Some(true);
        let leaders: Vec<_> = self.replicas.iter().filter(leads).collect();
        assert!(leaders.len() < 2 || !leads(&leaders[0]), "the cluster has two leaders");
        leaders.last().map(|(name, _)| *name)
    }

    /// Waits until all shards are led as assigned, and two replicas probe the cluster.
    async fn balanced(&self, fixture: &Fixture) {
        let least = usize::from(SHARDS) / self.replicas.len();
        let balanced = async || {
            let led: Vec<_> = self.replicas.values().filter_map(Replica::shards_led).collect();
            let probing = self.replicas.values().filter_map(|replica| replica.leads(&self.live_path)).count();
            self.leader().is_some()
                && probing == 2
                && led.iter().sum::<usize>() == usize::from(SHARDS)
                && led.iter().all(|led| (least..=least + 1).contains(led))
        };
        fixture.until("the shards are balanced", balanced).await;
    }
}

/// Returns two cluster names whose shards have no replica in common.
fn names_apart(namespace: &str, replicas: &BTreeMap<String, Replica>) -> (String, String) {
    let names = replicas.keys().map(|name| (name.clone(), [].into())).collect();
    let assigned = assign(SHARDS, &names);
    let probing = |name: &String| {
        let shard = assigned[&shard_of(&ClusterKey { namespace: namespace.to_owned(), name: name.clone() }, SHARDS)];
        [shard.leader, shard.standby.unwrap()]
    };
    let mut pairs = (0..40).flat_map(|one| (0..40).map(move |other| (format!("shop{one}"), format!("copy{other}"))));
    pairs.find(|(one, other)| probing(one).iter().all(|name| !probing(other).contains(name))).unwrap()
}

#[tokio::test]
async fn replicas_take_over_from_a_single_leader_and_share_the_clusters() {
    let _shared = API_SERVER.read().await;
    let (mut topology, folder) = (servers(2, &[]).await, Folder::new().unwrap());
    let mut fixture = Fixture::unsupervised("shards", &[]).await;
    fixture.until("the single leader leads", async || fixture.metric("baton_leader ") > 0.5).await;
    let start = |fixture: &Fixture, name: &str| (name.to_owned(), Replica::start(fixture, &folder, name));
    let replicas = ["a", "b", "c", "d"].map(|name| start(&fixture, name)).into();
    let (namespace, (shop, copy)) = (fixture.namespace().to_owned(), names_apart(fixture.namespace(), &replicas));
    fixture.healthy(&shop, &topology, &json!({})).await;
    let uid = fixture.cluster(&shop).await.metadata.uid.unwrap();
    let mut group = Group { replicas, live_path: format!("clusters/{namespace}/{shop}/live/{uid}") };

    let held = async || {
        assert_eq!(group.leader(), None, "a shard's leader acts beside the single leader");
        let leases = fixture.kubernetes.list("Lease").await.unwrap();
        let of_shards = leases.iter().filter(|lease| lease.metadata.name.as_ref().unwrap().contains("-shard-"));
        of_shards.filter(|lease| lease.data["spec"]["holderIdentity"] != "").count() == usize::from(SHARDS)
    };
    fixture.until("the replicas hold all shards", held).await;
    assert_eq!(group.leader(), None);
    fixture.operator.signal(Signal::Terminate).unwrap();
    assert_eq!(fixture.operator.ended(TIMEOUT).await, Some(0));
    group.balanced(&fixture).await;

    // This object finds the same servers by discovery, and none of its replicas probes the first object.
    let server = topology.servers[1].addr();
    let spec = json!({"servers": [{"host": server.host(), "port": server.port()}]});
    fixture.kubernetes.apply_cluster(&copy, &[], "accounts", &spec).await.unwrap();
    fixture.condition(&copy, "Stalled", "True", "DuplicateServer").await;

    let leader = group.leader().unwrap().clone();
    drop(group.replicas.remove(&leader));
    topology.servers[0].crash().unwrap();
    let record = fixture.record(&format!("{shop}-epoch-1"), "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert_eq!(fixture.kubernetes.list("MysqlFailover").await.unwrap().len(), 1);
    fixture.kubernetes.delete("MysqlCluster", &copy).await.unwrap();
    group.balanced(&fixture).await;
    group.replicas.extend([start(&fixture, "e")]);
    group.balanced(&fixture).await;

    let primary = record["newPrimary"].as_str().unwrap();
    for replica in group.replicas.values() {
        let port = format!("\"Port\":{}", primary.rsplit(':').next().unwrap());
        let shows = |path: &str, text: &str| get(&replica.api, path).is_some_and(|body| body.contains(text));
        let everything = async || {
            shows("api/masters", &port)
                && shows(&format!("web/clusters/{namespace}/{shop}"), primary)
                && get(&replica.health, &format!("clusters/{namespace}/{shop}/primary/{primary}")).is_some()
        };
        fixture.until("each replica shows the new primary", everything).await;
    }
    let leader = group.leader().unwrap().clone();
    let mut stopped = group.replicas.remove(&leader).unwrap();
    stopped.operator.signal(Signal::Terminate).unwrap();
    assert_eq!(stopped.operator.ended(TIMEOUT).await, Some(0));
    group.balanced(&fixture).await;
}
