//! Encodes a finished recovery as an OpenTelemetry trace, in one OTLP/HTTP JSON request
//! (<https://opentelemetry.io/docs/specs/otlp/#json-protobuf-encoding>).
//!
//! The whole trace, including its IDs, is derived from the MysqlFailover record, so any process that sends it again
//! sends the same trace. The `opentelemetry` crates are not used, because they instrument running code and a record is
//! already complete.

use std::fmt::Write;

use baton_core::{
    failover::recovery::{FailedRole, Loss, Outcome, Phase, Recovery, Timings},
    model::id::ClusterKey,
};
use jiff::Timestamp;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::metrics::phase_name;

/// OTLP span kind `SPAN_KIND_INTERNAL`, for a span that is neither a client nor a server call.
const INTERNAL: u8 = 1;
/// OTLP status code `STATUS_CODE_ERROR`.
const ERROR: u8 = 2;

/// Finished recovery from which a trace is built.
#[derive(Debug)]
pub struct FinishedRecovery {
    /// Cluster of the recovery.
    pub cluster: ClusterKey,
    /// UID of the MysqlFailover record.
    pub uid: String,
    /// Time at which the failure was confirmed and the recovery began.
    pub began: Timestamp,
    /// Final state of the recovery.
    pub recovery: Recovery,
}

/// Span of the trace. Times are in milliseconds since the first sign of the failure.
struct Span {
    name: String,
    from_ms: u64,
    to_ms: u64,
    attributes: Value,
    error: Option<String>,
    /// Index of the parent span.
    parent: Option<usize>,
}

impl FinishedRecovery {
    /// Builds the body of the OTLP export request. `resource` holds the attributes that identify the sender.
    pub fn request(&self, resource: &Value) -> Value {
        let spans = self.spans();
        let spans: Vec<_> = spans.iter().enumerate().map(|(index, span)| self.encode(index, span)).collect();
        let scope = json!({ "name": "baton", "version": env!("CARGO_PKG_VERSION") });
        let scopes = json!([{ "scope": scope, "spans": spans }]);
        json!({ "resourceSpans": [{ "resource": { "attributes": attributes(resource) }, "scopeSpans": scopes }] })
    }

    /// Builds the root span, one child span per phase, and below those one span per step on a server.
    fn spans(&self) -> Vec<Span> {
        let Recovery { steps, timings, phase, message, .. } = &self.recovery;
        let last_step_ms =
            steps.iter().map(|step| step.started_ms.saturating_add(step.took_ms)).max().unwrap_or_default();
        let error = (*phase != Phase::Succeeded).then(|| message.clone());
        let phases = phases(timings, last_step_ms, error.as_ref());
        let reached_ms = phases.iter().map(|phase| phase.to_ms).max().unwrap_or_default();
        let mut spans = vec![self.root_span(reached_ms.max(last_step_ms), error)];
        spans.extend(phases);
        let phases = spans.len();
        for step in steps {
            let begun = |span: &Span| span.from_ms <= step.started_ms;
            let parent = spans.get(..phases).and_then(|phases| phases.iter().rposition(begun));
            spans.push(Span {
                name: format!("{} {}", step.step, step.server),
                from_ms: step.started_ms,
                to_ms: step.started_ms.saturating_add(step.took_ms),
                attributes: json!({ "baton.server": step.server.to_string() }),
                error: match &step.outcome {
                    Outcome::Done => None,
                    Outcome::Failed(reason) => Some(reason.clone()),
                },
                parent,
            });
        }
        spans
    }

    fn root_span(&self, to_ms: u64, error: Option<String>) -> Span {
        let Self { cluster, recovery, .. } = self;
        let what = match recovery.part {
            FailedRole::IntermediatePrimary => "Relocation",
            FailedRole::Primary if recovery.cause.is_switchover() => "Switchover",
            FailedRole::Primary if recovery.cause.reopens() => "Reopening",
            FailedRole::Primary => "Failover",
        };
        let lost = recovery.lost.as_ref().map(|lost| match lost {
            Loss::None => "None",
            Loss::AtLeast(_) => "AtLeast",
            Loss::Unknown => "Unknown",
        });
        let attributes = json!({
            "baton.cluster": cluster.to_string(),
            "baton.namespace": cluster.namespace,
            "baton.recovery": recovery.record,
            "baton.epoch": recovery.epoch.0,
            "baton.cause": recovery.cause.analysis,
            "baton.old_primary": recovery.old_primary.to_string(),
            "baton.new_primary": recovery.new_primary.as_ref().map(ToString::to_string),
            "baton.phase": phase_name(recovery.phase),
            "baton.lost": lost,
        });
        Span { name: format!("{what} {cluster}"), from_ms: 0, to_ms, attributes, error, parent: None }
    }

    fn encode(&self, index: usize, span: &Span) -> Value {
        // Span times count from the first sign of the failure, but `began` is the time at which the failure was
        // confirmed. Subtract the detection time.
        let detected_ms = self.recovery.timings.detected.unwrap_or_default();
        let at =
            |ms: u64| (self.began.as_nanosecond() + (i128::from(ms) - i128::from(detected_ms)) * 1_000_000).to_string();
        json!({
            // A trace ID is 16 bytes in hexadecimal, which is the MysqlFailover record's UID without its hyphens.
            "traceId": self.uid.replace('-', ""),
            "spanId": self.span_id(index),
            "parentSpanId": span.parent.map(|parent| self.span_id(parent)).unwrap_or_default(),
            "name": span.name,
            "kind": INTERNAL,
            "startTimeUnixNano": at(span.from_ms),
            "endTimeUnixNano": at(span.to_ms),
            "attributes": attributes(&span.attributes),
            "status": span.error.as_ref().map_or_else(|| json!({}), |error| json!({ "code": ERROR, "message": error })),
        })
    }

    fn span_id(&self, index: usize) -> String {
        let digest = Sha256::digest(format!("{} {index}", self.uid));
        digest.iter().take(8).fold(String::new(), |mut id, byte| {
            let _infallible = write!(id, "{byte:02x}");
            id
        })
    }
}

/// Builds one span for the time leading up to each milestone that was reached. For a failed recovery, adds an error
/// span for the unfinished phase, which ends with the last step.
fn phases(timings: &Timings, last_step_ms: u64, error: Option<&String>) -> Vec<Span> {
    let Timings { detected, recorded, fenced, chosen, writable, routed, completed } = *timings;
    let milestones = [
        ("detect", detected),
        ("record", recorded),
        ("fence", fenced),
        ("choose", chosen),
        ("promote", writable),
        ("route", routed),
        ("complete", completed),
    ];
    let last = milestones.iter().rposition(|(_, reached)| reached.is_some());
    let open = last.map_or(0, |last| last + 1);
    let mut from_ms = 0;
    let mut phases = Vec::new();
    for (index, (name, reached)) in milestones.into_iter().enumerate() {
        let aborted = index == open && error.is_some() && last_step_ms > from_ms;
        let Some(to_ms) = reached.or(aborted.then_some(last_step_ms)) else { continue };
        let to_ms = to_ms.max(from_ms);
        let error = error.filter(|_| aborted).cloned();
        phases.push(Span { name: name.to_owned(), from_ms, to_ms, attributes: json!({}), error, parent: Some(0) });
        from_ms = to_ms;
    }
    phases
}

/// Converts a JSON object to OTLP attributes, and omits null values.
fn attributes(object: &Value) -> Vec<Value> {
    let entries = object.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    let typed = |value: &Value| match value {
        // Integers are encoded as strings, because not every JSON parser can represent 64 bits.
        Value::Number(number) => json!({ "intValue": number.to_string() }),
        value => json!({ "stringValue": value }),
    };
    entries.map(|(key, value)| json!({ "key": key, "value": typed(value) })).collect()
}

#[cfg(test)]
mod tests {
    use baton_core::{failover::recovery::StepRecord, testing::record};
    use opentelemetry_proto::tonic::{
        collector::trace::v1::ExportTraceServiceRequest,
        common::v1::{KeyValue, any_value::Value as Typed},
        trace::v1::Span,
    };

    use super::*;

    const UID: &str = "0b7e0a6c-5f3d-4f0e-9d5c-2f1f7b8a9c01";

    fn ended() -> FinishedRecovery {
        let mut recovery = record::recovery(5, "baton-0", &"db-1:3306".parse().unwrap());
        recovery.phase = Phase::Succeeded;
        recovery.new_primary = Some("db-2:3306".parse().unwrap());
        recovery.lost = Some(Loss::None);
        recovery.timings = Timings {
            detected: Some(90),
            recorded: Some(100),
            fenced: Some(130),
            chosen: Some(130),
            writable: Some(180),
            routed: Some(190),
            completed: Some(400),
        };
        let steps = [
            ("StopReceiver", "db-2:3306", 100, 12, None),
            ("StopReceiver", "db-3:3306", 100, 30, None),
            ("Claim", "db-2:3306", 130, 9, None),
            ("Repoint", "db-3:3306", 190, 200, Some("no $(answer) in time")),
        ];
        recovery.steps = steps
            .map(|(step, server, started_ms, took_ms, error)| step_of(step, server, started_ms, took_ms, error))
            .into();
        let cluster = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        FinishedRecovery {
            cluster,
            uid: UID.to_owned(),
            began: "2026-12-20T10:00:00.123456Z".parse().unwrap(),
            recovery,
        }
    }

    fn step_of(step: &str, server: &str, started_ms: u64, took_ms: u64, error: Option<&str>) -> StepRecord {
        let outcome = error.map_or(Outcome::Done, |error| Outcome::Failed(error.to_owned()));
        StepRecord { step: step.to_owned(), server: server.parse().unwrap(), started_ms, took_ms, outcome }
    }

    fn format_attributes(attributes: &[KeyValue]) -> String {
        let value = |one: &KeyValue| match one.value.clone().unwrap().value.unwrap() {
            Typed::StringValue(text) => text,
            Typed::IntValue(number) => format!("{number}_i64"),
            other => panic!("{other:?}"),
        };
        attributes.iter().map(|one| format!(" {}={}", one.key, value(one))).collect()
    }

    /// Renders `span` and its descendants, as decoded by OpenTelemetry's own types, with times relative to the root
    /// span.
    fn draw(all: &[Span], span: &Span, depth: usize) -> String {
        let first = all[0].start_time_unix_nano;
        let ms = |at: u64| (at - first) / 1_000_000;
        let (from, to) = (ms(span.start_time_unix_nano), ms(span.end_time_unix_nano));
        let status = span.status.clone().filter(|status| status.code != 0);
        let status = status.map(|status| format!(" {}: {}", status.code().as_str_name(), status.message));
        let (name, about, status) = (&span.name, format_attributes(&span.attributes), status.unwrap_or_default());
        let below = all.iter().filter(|one| one.parent_span_id == span.span_id);
        let below: String = below.map(|one| draw(all, one, depth + 1)).collect();
        format!("{}{name} {from}..{to}{about}{status}\n{below}", "  ".repeat(depth))
    }

    fn read(ended: &FinishedRecovery) -> (String, Vec<Span>) {
        let sent = ended.request(&json!({ "service.name": "baton" }));
        let read: ExportTraceServiceRequest = serde_json::from_value(sent).unwrap();
        let of = &read.resource_spans[0];
        (format_attributes(&of.resource.as_ref().unwrap().attributes), of.scope_spans[0].spans.clone())
    }

    #[test]
    fn trace_decodes_as_otlp_with_all_phases_and_steps() {
        let (resource, spans) = read(&ended());
        assert_eq!(resource, " service.name=baton");
        insta::assert_snapshot!(draw(&spans, &spans[0], 0), @r"
        Failover prod/shop 0..400 baton.cause=DeadPrimary baton.cluster=prod/shop baton.epoch=5_i64 baton.lost=None baton.namespace=prod baton.new_primary=db-2:3306 baton.old_primary=db-1:3306 baton.phase=Succeeded baton.recovery=shop-5
          detect 0..90
          record 90..100
          fence 100..130
            StopReceiver db-2:3306 100..112 baton.server=db-2:3306
            StopReceiver db-3:3306 100..130 baton.server=db-3:3306
          choose 130..130
          promote 130..180
            Claim db-2:3306 130..139 baton.server=db-2:3306
          route 180..190
          complete 190..400
            Repoint db-3:3306 190..390 baton.server=db-3:3306 STATUS_CODE_ERROR: no $(answer) in time
        ");
        assert_eq!(spans[0].start_time_unix_nano, 1_797_760_800_033_456_000, "90 ms before the record");
        let trace = u128::from_str_radix(&UID.replace('-', ""), 16).unwrap();
        assert!(spans.iter().all(|span| span.trace_id == trace.to_be_bytes() && span.span_id.len() == 8));
        assert_eq!(read(&ended()).1, spans, "the trace is deterministic");
    }

    #[test]
    fn failed_recovery_marks_the_unfinished_phase_as_an_error() {
        let mut ended = ended();
        ended.recovery.phase = Phase::Failed;
        ended.recovery.message = "no candidate".to_owned();
        ended.recovery.timings = Timings { detected: Some(90), recorded: Some(100), ..Timings::default() };
        ended.recovery.steps.truncate(2);
        let (_, spans) = read(&ended);
        insta::assert_snapshot!(draw(&spans, &spans[0], 0), @r"
        Failover prod/shop 0..130 baton.cause=DeadPrimary baton.cluster=prod/shop baton.epoch=5_i64 baton.lost=None baton.namespace=prod baton.new_primary=db-2:3306 baton.old_primary=db-1:3306 baton.phase=Failed baton.recovery=shop-5 STATUS_CODE_ERROR: no candidate
          detect 0..90
          record 90..100
          fence 100..130 STATUS_CODE_ERROR: no candidate
            StopReceiver db-2:3306 100..112 baton.server=db-2:3306
            StopReceiver db-3:3306 100..130 baton.server=db-3:3306
        ");
        // A failover that a hook vetoed has no steps.
        (ended.recovery.steps, ended.recovery.timings.recorded) = (Vec::new(), None);
        let (_, spans) = read(&ended);
        assert_eq!((spans.len(), spans[0].end_time_unix_nano), (2, spans[1].end_time_unix_nano), "{spans:?}");
    }
}
