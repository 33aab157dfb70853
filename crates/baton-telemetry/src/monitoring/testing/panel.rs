//! Renders dashboard panels as Grafana JSON.

use baton_core::diagnose::analysis::{Code, Severity};
use serde_json::{Value, json};

use crate::monitoring::expand;

/// Width of Grafana's layout grid, in columns.
const COLUMNS: u64 = 24;

/// Color of healthy values.
const GREEN: &str = "green";
/// Color of unknown or neutral values.
const GRAY: &str = "text";

/// Visualization of a panel.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    /// Single number in a neutral color.
    Number,
    /// Single number that is green at zero and red otherwise.
    ProblemCount,
    /// Single condition value: yes, no or unknown.
    Condition,
    /// Bar gauge with one bar per series, in seconds.
    Seconds,
    /// Time series in the given Grafana unit.
    Lines(&'static str),
    /// State timeline of condition values.
    Timeline,
    /// Table with one row per analysis, including its meaning and advice.
    Analyses,
    /// Table with one row per cluster and one column per query.
    Clusters,
}

/// Definition of a dashboard panel.
#[derive(Debug, Clone)]
pub(super) struct Panel {
    pub(super) title: &'static str,
    pub(super) description: &'static str,
    pub(super) kind: Kind,
    /// Width and height in grid units.
    pub(super) size: (u64, u64),
    /// PromQL expressions, each with its legend.
    pub(super) queries: Vec<(String, &'static str)>,
}

/// Lays out panels from left to right, and starts a new row when one is full.
pub(super) fn arrange(panels: &[Panel]) -> Vec<Value> {
    let (mut x, mut y, mut height) = (0, 0, 0);
    let mut arranged = Vec::new();
    for (id, panel) in (1_u64..).zip(panels) {
        let (wide, high) = panel.size;
        if x + wide > COLUMNS {
            (x, y, height) = (0, y + height, 0);
        }
        arranged.push(panel.json(id, &json!({ "x": x, "y": y, "w": wide, "h": high })));
        (x, height) = (x + wide, height.max(high));
    }
    arranged
}

impl Panel {
    fn json(&self, id: u64, position: &Value) -> Value {
        json!({
            "id": id,
            "type": self.kind.name(),
            "title": self.title,
            "description": self.description,
            "datasource": datasource(),
            "gridPos": position,
            "targets": self.targets(),
            "fieldConfig": { "defaults": self.kind.defaults(), "overrides": self.kind.overrides() },
            "options": self.kind.options(),
            "transformations": self.transformations(),
        })
    }

    fn targets(&self) -> Vec<Value> {
        let over_time = matches!(self.kind, Kind::Lines(_) | Kind::Timeline);
        let table = matches!(self.kind, Kind::Analyses | Kind::Clusters);
        let target = |(letter, (expr, legend)): (char, &(String, &str))| {
            json!({
                "refId": letter.to_string(),
                "datasource": datasource(),
                "expr": expand(expr),
                "legendFormat": legend,
                "instant": !over_time,
                "range": over_time,
                "format": if table { "table" } else { "time_series" },
            })
        };
        ('A'..='Z').zip(&self.queries).map(target).collect()
    }

    fn transformations(&self) -> Value {
        match self.kind {
            Kind::Analyses => {
                organize(&[("Value", "servers")], &["mysql_cluster", "code", "meaning", "advice", "Value"])
            }
            Kind::Clusters => {
                let letters: Vec<_> = ('A'..='Z').map(|letter| format!("Value #{letter}")).collect();
                let names: Vec<_> =
                    letters.iter().map(String::as_str).zip(self.queries.iter().map(|it| it.1)).collect();
                let mut all = organize(&names, &["mysql_cluster"]);
                if let Some(all) = all.as_array_mut() {
                    all.insert(0, json!({ "id": "merge", "options": {} }));
                }
                all
            }
            _ => json!([]),
        }
    }
}

/// Returns the transformation that renames and orders the columns of a table.
fn organize(names: &[(&str, &str)], order: &[&str]) -> Value {
    let names: serde_json::Map<_, _> = names.iter().map(|(old, new)| ((*old).to_owned(), json!(new))).collect();
    let order: serde_json::Map<_, _> =
        (0_u64..).zip(order).map(|(index, name)| ((*name).to_owned(), json!(index))).collect();
    json!([{
        "id": "organize",
        "options": { "excludeByName": { "Time": true, "cluster": true }, "renameByName": names, "indexByName": order },
    }])
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Number | Self::ProblemCount | Self::Condition => "stat",
            Self::Seconds => "bargauge",
            Self::Lines(_) => "timeseries",
            Self::Timeline => "state-timeline",
            Self::Analyses | Self::Clusters => "table",
        }
    }

    fn defaults(self) -> Value {
        let steps = |steps: Value| json!({ "mode": "absolute", "steps": steps });
        match self {
            Self::Number => json!({ "thresholds": steps(json!([{ "color": GRAY, "value": null }])) }),
            Self::ProblemCount => json!({ "thresholds": steps(json!([
                { "color": GREEN, "value": null }, { "color": color(Severity::Critical), "value": 1 },
            ])) }),
            Self::Condition | Self::Timeline | Self::Clusters => json!({ "mappings": condition_mappings() }),
            Self::Seconds => {
                json!({ "unit": "s", "min": 0, "thresholds": steps(json!([{ "color": GREEN, "value": null }])) })
            }
            Self::Lines(unit) => json!({ "unit": unit, "min": 0 }),
            Self::Analyses => json!({}),
        }
    }

    fn overrides(self) -> Value {
        let of = |column: &str, properties: Value| {
            let matcher = json!({ "id": "byName", "options": column });
            json!({ "matcher": matcher, "properties": properties })
        };
        let mapping = |mapping: fn(Code) -> Value| {
            let options: serde_json::Map<_, _> =
                Code::ALL.iter().map(|code| (code.name().to_owned(), mapping(*code))).collect();
            json!({ "id": "mappings", "value": [{ "type": "value", "options": options }] })
        };
        let colored = json!({ "id": "custom.cellOptions", "value": { "type": "color-text" } });
        let link = json!({ "title": "This cluster", "url": "/d/baton-cluster?var-cluster=${__value.text}" });
        let width = |width: u64| json!({ "id": "custom.width", "value": width });
        match self {
            Self::Analyses => json!([
                of(
                    "code",
                    json!([mapping(|code| json!({ "color": color(code.row().severity) })), colored, width(300)])
                ),
                of("meaning", json!([mapping(|code| json!({ "text": code.row().about }))])),
                of("advice", json!([mapping(|code| json!({ "text": code.row().advice }))])),
                of("servers", json!([width(80)])),
            ]),
            Self::Clusters => json!([
                of("mysql_cluster", json!([{ "id": "links", "value": [link] }])),
                // These columns hold plain numbers, so disable the yes/no mapping.
                of("servers", json!([{ "id": "mappings", "value": [] }])),
                of("epoch", json!([{ "id": "mappings", "value": [] }])),
            ]),
            _ => json!([]),
        }
    }

    fn options(self) -> Value {
        let last = json!({ "calcs": ["lastNotNull"], "fields": "", "values": false });
        match self {
            Self::Number | Self::ProblemCount | Self::Condition => {
                json!({ "reduceOptions": last, "colorMode": "value" })
            }
            Self::Seconds => json!({ "reduceOptions": last, "displayMode": "basic", "orientation": "horizontal" }),
            Self::Lines(_) => {
                json!({ "legend": { "displayMode": "list", "placement": "bottom", "showLegend": true, "calcs": [] } })
            }
            Self::Timeline => json!({ "showValue": "never", "mergeValues": true }),
            Self::Analyses | Self::Clusters => json!({ "showHeader": true }),
        }
    }
}

/// Returns the value mapping from condition values to yes, no and unknown.
fn condition_mappings() -> Value {
    json!([{ "type": "value", "options": {
        "1": { "text": "yes", "color": GREEN, "index": 0 },
        "0": { "text": "no", "color": color(Severity::Critical), "index": 1 },
        "-1": { "text": "unknown", "color": GRAY, "index": 2 },
    } }])
}

fn color(severity: Severity) -> &'static str {
    match severity {
        Severity::Critical => "red",
        Severity::Major => "orange",
        Severity::Warning => "yellow",
    }
}

/// Returns the PromQL expression for the quantile `share` of the histogram `buckets`, grouped by `labels`.
pub(super) fn quantile(share: f64, labels: &str, buckets: &str) -> String {
    format!("histogram_quantile({share}, sum by ({labels}) ({buckets}))")
}

/// Returns the reference to the Prometheus data source that is selected in the dashboard's variable.
pub(super) fn datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}
