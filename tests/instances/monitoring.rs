//! MySQL's metrics beside those of the real exporter, a real Prometheus, and the slow log.

use std::{collections::BTreeMap, fs};

use baton::testing::topology::free_port;
use serde_json::{Value, json};

use crate::fixture::{Cluster, MYSQL_8_0, commands::attempt, ensure, text, until};

fn get(url: &str) -> Result<String, String> {
    attempt("curl", &["--silent", "--fail", "--globoff", url], "")
}

/// Returns the value of each series of MySQL, by its name and labels.
fn series(text: &str) -> BTreeMap<String, f64> {
    let samples = text.lines().filter(|line| line.starts_with("mysql_") && !line.starts_with("mysql_exporter_"));
    samples
        .map(|line| line.rsplit_once(' ').unwrap())
        .map(|(name, value)| (name.to_owned(), value.parse().unwrap()))
        .collect()
}

/// The image is MySQL 8.0, because Debian's exporter cannot read the replicas of a newer one.
#[test]
fn dashboards_get_the_series_of_the_exporter_and_logs_show_slow_queries() {
    let cluster = Cluster::start("monitoring", &json!({ "image": MYSQL_8_0 }));
    cluster.case("one field enables the metrics");
    cluster.assert_rolls(|| {
        cluster.change(&json!({ "metrics": true, "config": { "slow_query_log": "ON", "long_query_time": 1 } }))
    });
    let (replica, shell) = (cluster.replicas().remove(0), cluster.shell("shop-admin"));
    let pod = cluster.get("pods", &replica).unwrap();
    let (ip, port) = (text(&pod["status"]["podIP"]), text(&pod["metadata"]["annotations"]["prometheus.io/port"]));
    let [exporter, prometheus] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port().unwrap().port()));
    let log = |name: &str| shell.folder.path().join(name);

    cluster.case("the real exporter has no other series, and the same variables");
    let source = format!("DATA_SOURCE_NAME=\"$DB_USERNAME:$DB_PASSWORD@({ip}:3306)/\"");
    let _exporter = shell
        .start(&format!("env {source} prometheus-mysqld-exporter --web.listen-address {exporter}"), &log("exporter"));
    // After a restart, the operator can change a replication setting between the two requests.
    let (real, own) = until("the same series", || {
        let real = series(&get(&format!("http://{exporter}/metrics"))?);
        let own = series(&get(&format!("http://{ip}:{port}/metrics"))?);
        let differs = |(name, value): &(&String, &f64)| {
            own.get(*name).is_none_or(|own| name.starts_with("mysql_global_variables") && own.total_cmp(value).is_ne())
        };
        let different = Vec::from_iter(real.iter().filter(differs));
        ensure(different.is_empty(), format!("{different:?}"))?;
        Ok((real, own))
    });
    assert!(real.len() > 900 && real.keys().any(|name| name.starts_with("mysql_slave_status_seconds_behind_master")));
    println!("   all {} series of the exporter are among the {} of the instance", real.len(), own.len());

    cluster.case("Prometheus scrapes the instance");
    let job = json!({ "job_name": "mysql", "scrape_interval": "2s", "static_configs": [{ "targets": [format!("{ip}:{port}")] }] });
    fs::write(log("prometheus.yml"), json!({ "scrape_configs": [job] }).to_string()).unwrap();
    let flags = format!("--config.file prometheus.yml --storage.tsdb.path data --web.listen-address {prometheus}");
    let _prometheus = shell.start(&format!("prometheus {flags}"), &log("prometheus"));
    until("a running replica in Prometheus", || {
        let found = get(&format!("http://{prometheus}/api/v1/query?query=mysql_slave_status_slave_io_running"))?;
        let found: Value = serde_json::from_str(&found).unwrap();
        ensure(found["data"]["result"][0]["value"][1] == "1", found["data"].to_string())
    });

    cluster.case("kubectl logs shows a slow query");
    shell.try_sql("SELECT 'slow one', SLEEP(1.1)").unwrap();
    until("the query", || {
        ensure(cluster.kubectl(&["logs", &cluster.primary()]).contains("'slow one'"), "it is missing")
    });

    cluster.case("a path that the pods lack is refused, and changes nothing");
    let processes = cluster.processes();
    cluster.change(&json!({ "config": { "tmpdir": "/mnt/tmp" } }));
    assert!(cluster.reason("InvalidConfig").contains("tmpdir is /mnt/tmp"));
    assert_eq!(cluster.processes(), processes);
    cluster.assert_no_row_is_lost();
}
