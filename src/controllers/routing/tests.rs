//! Tests of the route targets that are derived from a cluster view.

use serde_json::json;

use super::*;
use crate::controllers::cluster::{status::tests::view, validation::tests::desired};

fn addr(text: &str) -> ServerAddr {
    text.parse().unwrap()
}

#[tokio::test]
async fn write_routes_are_unchanged_while_no_primary_is_writable() {
    let routing = json!({
        "replicaService": "shop-replicas",
        "dns": { "server": "10.0.0.53:53", "zone": "example" },
        "proxies": [{ "name": "edge", "haproxy": { "address": "10.0.0.9:9999", "server": "shop/primary" } },
            { "name": "inner", "proxysql": { "address": "10.0.0.9:6032", "secretName": "p", "writerHostgroup": 10, "readerHostgroup": 20 } }],
        "consul": { "url": "http://10.0.0.9:8500/", "datacenters": ["east", "west"] },
    });
    let spec = json!({ "servers": [{ "host": "db-1" }], "domain": "db.example", "routing": routing });
    let desired = desired(spec).await.unwrap();
    let readers = BTreeSet::from([addr("db-2:3306")]);
    let writer = |sure| Some(Writer { server: addr("db-1:3306"), epoch: Epoch(3), sure });
    let writable = ClusterView { writer: writer(true), readers: Some(readers.clone()), ..view() };
    let targets =
        |view: &ClusterView| routes(&desired, view, &Front::Unchanged).into_iter().collect::<BTreeMap<_, _>>();
    let all = targets(&writable);
    assert_eq!(all.keys().cloned().collect::<BTreeSet<_>>(), names(&desired), "every route in the spec has a target");
    let Some(Route::Dns { to, epoch, .. }) = all.get("db.example") else { panic!("{all:?}") };
    assert_eq!((to, *epoch), (&addr("db-1:3306"), Epoch(3)));
    for during in [None, writer(false)] {
        let during = targets(&ClusterView { writer: during, ..writable.clone() });
        assert_eq!(
            during.keys().collect::<Vec<_>>(),
            ["Service shop-replicas", "proxy inner", "the options of Service shop-replicas"]
        );
        let Some(Route::Hostgroups { groups, .. }) = during.get("proxy inner") else { panic!("{during:?}") };
        let reading = proxysql::Group { id: 20, members: proxysql::Members::Readers(readers.clone()) };
        assert_eq!(*groups, [reading], "the writer hostgroup is unchanged");
        let Some(Route::Readers { to, .. }) = during.get("Service shop-replicas") else { panic!("{during:?}") };
        assert_eq!(*to, readers, "reads are still routed");
    }
    let only_options = targets(&view()).values().all(|route| matches!(route, Route::Options { .. }));
    assert!(only_options, "the readable replicas are not known yet");
}
