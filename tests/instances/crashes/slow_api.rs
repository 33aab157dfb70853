//! A primary whose commits have waited for 5 s is rewound, although each API write of the operator takes 1 to 3 s.

use std::{
    env,
    net::{Ipv4Addr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, sleep},
    time::Duration,
};

use baton::testing::writers::Config;
use serde_json::json;

use crate::fixture::{
    API_VERSION, Cluster, OPERATOR_NAMESPACE,
    commands::{RUNTIME, record},
    until,
};

const WAIT: Duration = Duration::from_secs(5);

#[test]
fn killed_or_frozen_primary_is_rewound() {
    let cluster = Cluster::start("slow-api", &json!({}));
    assert_eq!(count_rewinds(&cluster, &[&cluster.namespace], 2), 2);
}

/// `BATON_CRASHES` is the number of crashes. The writes of the Lease are slow too, so no other test may run.
#[test]
#[ignore = "takes half a minute for each crash"]
fn nine_of_ten_crashes_are_rewound() {
    let crashes = env::var("BATON_CRASHES").map_or(20, |it| it.parse().unwrap());
    let cluster = Cluster::start("slow-api", &json!({}));
    let rewound = count_rewinds(&cluster, &[&cluster.namespace, OPERATOR_NAMESPACE], crashes);
    assert!(rewound * 10 >= crashes * 9, "only {rewound} of {crashes} crashes were rewound");
}

/// Kills and freezes the primary in turn, with slow writes in `namespaces`, and compares all instances after each crash.
fn count_rewinds(cluster: &Cluster, namespaces: &[&str], crashes: usize) -> usize {
    let api = SlowApi::install(cluster, namespaces);
    let revisions = record(&cluster.namespace, API_VERSION, "MysqlCluster", "shop");
    let mut rewound = 0;
    for (number, signal) in (1..=crashes).zip(["KILL", "STOP"].into_iter().cycle()) {
        cluster.case(&format!("crash {number} of {crashes}: SIG{signal}"));
        cluster.start_writers_with(Config { writers: 8, rate: 4, ..cluster.light_load() });
        cluster.wait_for_mark();
        let copies = || (cluster.instances(), cluster.status()["rebuilt"].take());
        let (old, before, delayed) = (cluster.primary(), copies(), api.delayed.load(Ordering::Relaxed));
        api.is_slow.store(true, Ordering::Relaxed);
        let began = cluster.with_commits_waiting_for(WAIT, || cluster.signal(signal, &old, "mysqld"));
        // A client of the frozen server would hang. The mark disappears with the cut, or else with the next start.
        cluster.wait("the verdict", |_| !cluster.volume_has(&old, "primary.json"));
        api.is_slow.store(false, Ordering::Relaxed);
        let (took, delayed) = (began.elapsed(), api.delayed.load(Ordering::Relaxed) - delayed);
        assert!(delayed > 0, "the webhook has delayed no write");
        until("the restart", || if copies() == before { cluster.try_sql(&old, "DO 0") } else { Ok(String::new()) });
        cluster.acknowledge_failovers().unwrap();
        cluster.settle();
        let cut = cluster.last_cut().filter(|_| cluster.primary() != old && copies() == before);
        println!("   verdict after {took:.1?} and {delayed} slow writes; cut: {cut:?}");
        rewound += usize::from(cut.is_some());
        cluster.stop_writers();
        cluster.assert_equal_tables();
    }
    cluster.assert_no_row_is_lost();
    let conditions = json!(RUNTIME.block_on(revisions.values("/status/conditions")).unwrap()).to_string();
    assert!(!conditions.contains("(409)") && !conditions.contains("another writer"), "{conditions}");
    println!(
        "   {rewound} of {crashes} crashes were rewound\n{}",
        cluster.kubectl(&["events", "--for=mysqlcluster/shop"])
    );
    rewound
}

/// An admission webhook that hangs up after a delay. The API server ignores that failure, and then executes the write.
struct SlowApi<'a> {
    cluster: &'a Cluster,
    is_slow: Arc<AtomicBool>,
    /// Number of the writes that were delayed.
    delayed: Arc<AtomicU64>,
}

impl<'a> SlowApi<'a> {
    fn install(cluster: &'a Cluster, namespaces: &[&str]) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let operator = format!("request.userInfo.username.startsWith('system:serviceaccount:{OPERATOR_NAMESPACE}:')");
        let selected = json!({ "key": "kubernetes.io/metadata.name", "operator": "In", "values": namespaces });
        cluster.apply(&json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
            "metadata": { "name": cluster.namespace },
            "webhooks": [{
                "name": "slow.test.baton.dev", "admissionReviewVersions": ["v1"], "sideEffects": "None",
                "failurePolicy": "Ignore",
                "clientConfig": { "url": format!("https://{}/", listener.local_addr().unwrap()) },
                "rules": [{
                    "operations": ["CREATE", "UPDATE", "DELETE"], "apiGroups": ["*"], "apiVersions": ["*"],
                    "resources": ["*/*"], "scope": "Namespaced",
                }],
                "namespaceSelector": { "matchExpressions": [selected] },
                "matchConditions": [{ "name": "operator", "expression": operator }],
            }],
        }));
        let api = Self { cluster, is_slow: Arc::default(), delayed: Arc::default() };
        let (is_slow, delayed) = (Arc::clone(&api.is_slow), Arc::clone(&api.delayed));
        thread::spawn(move || {
            for connection in listener.incoming().filter(|_| is_slow.load(Ordering::Relaxed)) {
                let delay = Duration::from_millis(1000 + delayed.fetch_add(1, Ordering::Relaxed) * 773 % 2001);
                thread::spawn(move || {
                    sleep(delay);
                    drop(connection);
                });
            }
        });
        api
    }
}

impl Drop for SlowApi<'_> {
    fn drop(&mut self) {
        self.is_slow.store(false, Ordering::Relaxed);
        drop(self.cluster.try_kubectl(&["delete", "validatingwebhookconfiguration", &self.cluster.namespace]));
    }
}
