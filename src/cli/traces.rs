//! Flags for exporting recoveries as OpenTelemetry traces.
//!
//! The flags read the standard `OTEL_*` environment variables, which many platforms inject into every pod. An invalid
//! value must not stop the operator, so it is ignored, as the OpenTelemetry specification requires. An invalid endpoint
//! also logs a warning.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use crate::controllers::shared::traces::Settings;

/// Timeout of one export attempt. This is the default in the OpenTelemetry specification.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Flags for the OTLP trace exporter.
#[derive(Debug, clap::Args)]
pub(super) struct Collector {
    /// Base URL of an OTLP/HTTP collector, for example `http://collector:4318`. Baton sends one trace per finished
    /// recovery. Without an endpoint, tracing is off.
    #[arg(long, env = "OTEL_EXPORTER_OTLP_ENDPOINT")]
    otlp_endpoint: Option<String>,
    /// Full URL for traces, for example `http://collector:4318/v1/traces`. Overrides --otlp-endpoint.
    #[arg(long, env = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")]
    otlp_traces_endpoint: Option<String>,
    /// Headers to send to the collector, as comma-separated name=value pairs with percent-encoded values.
    #[arg(long, env = "OTEL_EXPORTER_OTLP_HEADERS", default_value = "", hide_env_values = true)]
    otlp_headers: String,
    /// Service name in the traces. Default: baton.
    #[arg(long, env = "OTEL_SERVICE_NAME")]
    otel_service_name: Option<String>,
    /// Additional resource attributes, as comma-separated name=value pairs with percent-encoded values.
    #[arg(long, env = "OTEL_RESOURCE_ATTRIBUTES", default_value = "")]
    otel_resource_attributes: String,
}

impl Collector {
    /// Returns the exporter settings, or `None` if no valid endpoint is configured.
    pub(super) fn settings(self) -> Option<Settings> {
        let non_empty = |text: Option<String>| text.filter(|text| !text.is_empty());
        let below = |url: String| format!("{}/v1/traces", url.trim_end_matches('/'));
        let url = non_empty(self.otlp_traces_endpoint).or_else(|| non_empty(self.otlp_endpoint).map(below))?;
        if !url.starts_with("http://") && !url.starts_with("https://") {
            // The URL is not logged, because it may contain credentials.
            tracing::warn!("tracing is disabled because the OTLP endpoint does not start with http:// or https://");
            return None;
        }
        let defaults = [("service.name", "baton"), ("service.version", env!("CARGO_PKG_VERSION"))];
        let defaults = defaults.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter();
        let name = non_empty(self.otel_service_name).map(|name| ("service.name".to_owned(), name));
        // Later entries override earlier ones with the same name.
        let resource = defaults.chain(pairs(&self.otel_resource_attributes)).chain(name);
        let resource: Map<_, _> = resource.map(|(name, value)| (name, Value::from(value))).collect();
        let headers = pairs(&self.otlp_headers).map(|(name, value)| (name, value.into())).collect();
        Some(Settings { url, headers, resource: resource.into(), timeout: TIMEOUT })
    }
}

/// Parses `name=value,name=value` and percent-decodes the values. Skips entries without `=`.
fn pairs(text: &str) -> impl Iterator<Item = (String, String)> {
    let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| {
        let value = percent_decode_str(value.trim()).decode_utf8_lossy();
        (name.trim().to_owned(), value.into_owned())
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use secrecy::ExposeSecret;
    use serde_json::json;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        collector: Collector,
    }

    fn settings(args: &[&str]) -> Option<Settings> {
        Line::parse_from([&["baton"], args].concat()).collector.settings()
    }

    #[test]
    fn otlp_flags_follow_the_opentelemetry_specification() {
        assert!(settings(&[]).is_none());
        assert!(settings(&["--otlp-endpoint", ""]).is_none());
        assert!(settings(&["--otlp-endpoint", "collector:4317"]).is_none());
        let url = |args: &[&str]| settings(args).unwrap().url;
        let general = ["--otlp-endpoint", "http://collector:4318/mine/"];
        assert_eq!(url(&general), "http://collector:4318/mine/v1/traces");
        assert_eq!(url(&[&general[..], &["--otlp-traces-endpoint", "https://traces"]].concat()), "https://traces");
        let more = [
            "--otlp-headers",
            "Authorization=Basic%20YQ==, x-scope=a",
            "--otel-resource-attributes",
            "k8s.cluster.name=eu%2C1",
        ];
        let found = settings(&[&general[..], &more[..]].concat()).unwrap();
        let headers: Vec<_> = found.headers.iter().map(|(name, value)| (&**name, value.expose_secret())).collect();
        assert_eq!(headers, [("Authorization", "Basic YQ=="), ("x-scope", "a")]);
        let version = env!("CARGO_PKG_VERSION");
        let wanted = json!({ "service.name": "baton", "service.version": version, "k8s.cluster.name": "eu,1" });
        assert_eq!(found.resource, wanted);
        let names = ["--otel-resource-attributes", "service.name=a", "--otel-service-name", "b"];
        let name = |names: &[&str]| settings(&[&general[..], names].concat()).unwrap().resource["service.name"].clone();
        assert_eq!([name(&names[..2]), name(&names)], ["a", "b"]);
    }
}
