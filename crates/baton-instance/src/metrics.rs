//! Serves MySQL's metrics under the names that `mysqld_exporter` gives them with its default collectors.

use std::{collections::BTreeMap, fmt::Write as _, sync::Arc, time::Duration};

use axum::{Router, extract::State, http::header::CONTENT_TYPE, response::IntoResponse, routing::get};
use baton_mysql::{
    dialect::instance::metrics::{CHANNELS, COMPRESSION, STATUS, VARIABLES},
    local::{KeptSession, Sql, SqlError, within},
};
use jiff::{civil::DateTime, tz::TimeZone};

use super::manager::Manager;

/// Time for one scrape. Prometheus waits 10 s by default.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Prefix of status variables, and the counter and the label that they become.
const FAMILIES: [(&str, &str, &str); 6] = [
    ("com_", "commands_total", "command"),
    ("handler_", "handlers_total", "handler"),
    ("connection_errors_", "connection_errors_total", "error"),
    ("innodb_buffer_pool_pages_", "buffer_pool_page_changes_total", "operation"),
    ("innodb_rows_", "innodb_row_ops_total", "operation"),
    ("performance_schema_", "performance_schema_lost_total", "instrumentation"),
];

/// Returns the routes of the metrics port. A scrape has its own session, so that it cannot delay the readiness probe.
pub(super) fn routes(manager: Arc<Manager>) -> Router {
    Router::new().route("/metrics", get(scrape)).with_state((manager, Arc::default()))
}

async fn scrape(State((manager, session)): State<(Arc<Manager>, Arc<KeptSession>)>) -> impl IntoResponse {
    let login = manager.current_login();
    let collected = within(TIMEOUT, session.run(&login, |sql| Box::pin(collect(sql)))).await;
    let up = collected.as_ref().inspect_err(|error| tracing::debug!(%error, "failed to collect the metrics")).is_ok();
    let mut metrics = collected.unwrap_or_default();
    metrics.add("up", "gauge", &[], if up { "1" } else { "0" });
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], metrics.0.into_values().collect::<String>())
}

async fn collect(sql: &mut Sql) -> Result<Metrics, SqlError> {
    let mut metrics = Metrics::default();
    pairs(sql, STATUS).await?.iter().for_each(|(name, value)| metrics.add_status(name, value));
    metrics.add_variables(&pairs(sql, VARIABLES).await?);
    sql.named_rows(CHANNELS).await?.iter().for_each(|channel| metrics.add_channel(channel));
    for (table, label_count, query) in COMPRESSION {
        for row in sql.named_rows(query).await? {
            let (labels, values) = row.split_at(label_count.min(row.len()));
            let labels: Vec<_> = labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
            for (name, value) in values {
                metrics.add(&format!("info_schema_{table}_{name}_total"), "counter", &labels, value);
            }
        }
    }
    Ok(metrics)
}

/// Runs a query for names and values. The names become valid names of metrics.
async fn pairs(sql: &mut Sql, query: &str) -> Result<BTreeMap<String, String>, SqlError> {
    let rows = sql.rows(query).await?.into_iter().filter_map(|row| <[String; 2]>::try_from(row).ok());
    Ok(rows
        .map(|[name, value]| (name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_"), value))
        .collect())
}

/// The lines of each metric, in Prometheus' text format.
#[derive(Debug, Default)]
struct Metrics(BTreeMap<String, String>);

impl Metrics {
    /// Adds a sample of the metric `mysql_NAME`, unless `value` cannot be converted to a number.
    fn add(&mut self, name: &str, kind: &str, labels: &[(&str, &str)], value: &str) {
        let Some(value) = number(value) else { return };
        let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let labels = Vec::from_iter(labels.iter().map(|(name, text)| format!("{name}=\"{}\"", escape(text)))).join(",");
        let labels = if labels.is_empty() { labels } else { format!("{{{labels}}}") };
        let lines = self.0.entry(name.to_owned()).or_insert_with(|| format!("# TYPE mysql_{name} {kind}\n"));
        let _infallible = writeln!(lines, "mysql_{name}{labels} {value}");
    }

    fn add_status(&mut self, name: &str, value: &str) {
        let family =
            FAMILIES.iter().find_map(|(prefix, metric, label)| Some((*metric, *label, name.strip_prefix(prefix)?)));
        let (metric, kind, label) = match (name.strip_prefix("innodb_buffer_pool_pages_"), family) {
            (Some("total"), _) => return,
            (Some("dirty"), _) => ("buffer_pool_dirty_pages", "gauge", None),
            (Some(state @ ("data" | "free" | "misc" | "old")), _) => {
                ("buffer_pool_pages", "gauge", Some(("state", state)))
            }
            (_, Some((metric, label, rest))) => (metric, "counter", Some((label, rest))),
            (_, None) => (name, "untyped", None),
        };
        self.add(&format!("global_status_{metric}"), kind, label.as_slice(), value);
    }

    fn add_variables(&mut self, variables: &BTreeMap<String, String>) {
        variables.iter().for_each(|(name, value)| self.add(&format!("global_variables_{name}"), "gauge", &[], value));
        let text = |name: &str| variables.get(name).map_or("", String::as_str);
        let versions = ["innodb_version", "version", "version_comment"].map(|name| (name, text(name)));
        self.add("version_info", "gauge", &versions, "1");
        self.add("transaction_isolation", "gauge", &[("level", text("transaction_isolation"))], "1");
    }

    /// Adds a row of `SHOW REPLICA STATUS` under the current column names, and under the `master` and `slave` names
    /// that most dashboards use.
    fn add_channel(&mut self, row: &[(String, String)]) {
        let text = |column: &str| row.iter().find(|(name, _)| name == column).map_or("", |(_, value)| value.as_str());
        let labels = [
            ("channel_name", text("Channel_Name")),
            ("connection_name", ""),
            ("master_host", text("Source_Host")),
            ("master_uuid", text("Source_UUID")),
        ];
        for (column, value) in row {
            let name = column.to_lowercase();
            let former = name.replace("source", "master").replace("replica_", "slave_");
            for name in [&name].into_iter().chain((former != name).then_some(&former)) {
                self.add(&format!("slave_status_{name}"), "untyped", &labels, value);
            }
        }
    }
}

/// Converts the value of a variable: a number, a flag, a thread's state or a time.
fn number(value: &str) -> Option<String> {
    match value.to_lowercase().as_str() {
        "on" | "yes" => Some("1".to_owned()),
        "off" | "no" | "disabled" | "connecting" => Some("0".to_owned()),
        _ if value.parse::<f64>().is_ok_and(f64::is_finite) => Some(value.to_owned()),
        _ => {
            let formats = ["%b %e %H:%M:%S %Y GMT", "%Y-%m-%d %H:%M:%S"];
            let time = formats.into_iter().find_map(|format| DateTime::strptime(format, value).ok())?;
            Some(TimeZone::UTC.to_timestamp(time).ok()?.as_second().to_string())
        }
    }
}
