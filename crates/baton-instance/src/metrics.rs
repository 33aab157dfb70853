//! Serves MySQL's metrics under the names that `mysqld_exporter` gives them with its default collectors.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use axum::{Router, extract::State, http::header::CONTENT_TYPE, response::IntoResponse, routing::get};
use baton_mysql::{
    dialect::instance::metrics::{CHANNELS, COMPRESSION, STATUS, VARIABLES},
    local::{KeptSession, Sql, SqlError, within},
};
use jiff::{civil::DateTime, tz::TimeZone};
use prometheus::{
    TextEncoder,
    proto::{
        Counter, Gauge, LabelPair, Metric, MetricFamily,
        MetricType::{self, COUNTER, GAUGE, UNTYPED},
    },
};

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
    metrics.add("up", GAUGE, &[], if up { "1" } else { "0" });
    (
        [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
        metrics.0.into_values().map(encode).collect::<String>(),
    )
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
                metrics.add(&format!("info_schema_{table}_{name}_total"), COUNTER, &labels, value);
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

/// The samples of each metric, by name.
#[derive(Debug, Default)]
struct Metrics(BTreeMap<String, MetricFamily>);

impl Metrics {
    /// Adds a sample of the metric `mysql_NAME`, unless `value` cannot be converted to a number.
    fn add(&mut self, name: &str, kind: MetricType, labels: &[(&str, &str)], value: &str) {
        let Some(value) = number(value) else { return };
        let mut sample = Metric::from_label(labels.iter().copied().map(label).collect());
        if kind == COUNTER {
            let mut counter = Counter::default();
            counter.set_value(value);
            sample.set_counter(counter);
        } else {
            let mut gauge = Gauge::default();
            gauge.set_value(value);
            sample.set_gauge(gauge);
        }
        let family = self.0.entry(name.to_owned()).or_default();
        family.set_name(format!("mysql_{name}"));
        family.set_field_type(kind);
        family.mut_metric().push(sample);
    }

    fn add_status(&mut self, name: &str, value: &str) {
        let family =
            FAMILIES.iter().find_map(|(prefix, metric, label)| Some((*metric, *label, name.strip_prefix(prefix)?)));
        let (metric, kind, label) = match (name.strip_prefix("innodb_buffer_pool_pages_"), family) {
            (Some("total"), _) => return,
            (Some("dirty"), _) => ("buffer_pool_dirty_pages", GAUGE, None),
            (Some(state @ ("data" | "free" | "misc" | "old")), _) => {
                ("buffer_pool_pages", GAUGE, Some(("state", state)))
            }
            (_, Some((metric, label, rest))) => (metric, COUNTER, Some((label, rest))),
            (_, None) => (name, UNTYPED, None),
        };
        self.add(&format!("global_status_{metric}"), kind, label.as_slice(), value);
    }

    fn add_variables(&mut self, variables: &BTreeMap<String, String>) {
        variables.iter().for_each(|(name, value)| self.add(&format!("global_variables_{name}"), GAUGE, &[], value));
        let text = |name: &str| variables.get(name).map_or("", String::as_str);
        let versions = ["innodb_version", "version", "version_comment"].map(|name| (name, text(name)));
        self.add("version_info", GAUGE, &versions, "1");
        self.add("transaction_isolation", GAUGE, &[("level", text("transaction_isolation"))], "1");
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
                self.add(&format!("slave_status_{name}"), UNTYPED, &labels, value);
            }
        }
    }
}

fn label((name, value): (&str, &str)) -> LabelPair {
    let mut pair = LabelPair::default();
    pair.set_name(name.to_owned());
    pair.set_value(value.to_owned());
    pair
}

/// Returns a metric in Prometheus' text format.
fn encode(mut family: MetricFamily) -> String {
    // The encoder fails only for a metric without a name or without samples.
    let text = |family| TextEncoder::new().encode_to_string(&[family]).unwrap_or_default();
    if family.get_field_type() != UNTYPED {
        return text(family);
    }
    // The encoder panics on an untyped metric, whose text differs from that of a gauge only in the `# TYPE` line.
    family.set_field_type(GAUGE);
    text(family).replacen(" gauge\n", " untyped\n", 1)
}

/// Converts the value of a variable: a number, a flag, a thread's state or a time.
fn number(value: &str) -> Option<f64> {
    match value.to_lowercase().as_str() {
        "on" | "yes" => Some(1.0),
        "off" | "no" | "disabled" | "connecting" => Some(0.0),
        _ if value.parse::<f64>().is_ok_and(f64::is_finite) => value.parse().ok(),
        _ => {
            let formats = ["%b %e %H:%M:%S %Y GMT", "%Y-%m-%d %H:%M:%S"];
            let time = formats.into_iter().find_map(|format| DateTime::strptime(format, value).ok())?;
            Some(TimeZone::UTC.to_timestamp(time).ok()?.as_second() as f64)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_variables_have_the_types_of_the_exporter() {
        let mut metrics = Metrics::default();
        for (name, value) in [("com_select", "7"), ("innodb_buffer_pool_pages_dirty", "2"), ("uptime", "1.50")] {
            metrics.add_status(name, value);
        }
        let text = String::from_iter(metrics.0.into_values().map(encode));
        let expected = [
            "# TYPE mysql_global_status_buffer_pool_dirty_pages gauge",
            "mysql_global_status_buffer_pool_dirty_pages 2",
            "# TYPE mysql_global_status_commands_total counter",
            "mysql_global_status_commands_total{command=\"select\"} 7",
            "# TYPE mysql_global_status_uptime untyped",
            "mysql_global_status_uptime 1.5",
        ];
        assert_eq!(Vec::from_iter(text.lines()), expected);
    }
}
