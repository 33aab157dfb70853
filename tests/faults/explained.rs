//! Checks that the operator explains itself. A condition must state within seconds why clients cannot write (I6), and
//! every action or refusal must have a recorded reason (I11).

use std::time::Duration;

use anyhow::ensure;
use baton::testing::history::History;
use serde_json::Value;
use tokio::time::Instant;

use super::testbed::Testbed;

/// Extra time that a busy machine is allowed for reporting why clients cannot write.
const LATE: Duration = Duration::from_secs(1);

impl Testbed {
    /// Checks that each long write pause since the fault was explained within `report_within_s` seconds, plus the
    /// extension of any Lease that had to expire. Also checks that all conditions and records contain their reasons.
    pub async fn explained(&self, history: &History, report_within_s: Option<u64>) -> anyhow::Result<()> {
        let at = |us: u64| self.since.1 + Duration::from_micros(us.saturating_sub(self.since.0));
        let pauses = if report_within_s.is_some() { history.pauses(self.since.0) } else { Vec::new() };
        let (bound, reports) = (Duration::from_secs(report_within_s.unwrap_or_default()), self.reports());
        for (start, end) in pauses.into_iter().map(|(start_us, end_us)| (at(start_us), at(end_us))) {
            let paused_ms = (end - start).as_millis();
            ensure!(
                in_time(start, end, bound + self.takeovers.delay(&(start..=end)), &reports),
                "writes paused for {paused_ms} ms, and the Ready condition did not report why in time"
            );
        }
        let status = self.status().await?;
        for condition in status["conditions"].as_array().into_iter().flatten() {
            ensure!(explains(condition), "a condition without a reason: {condition}");
        }
        for record in self.objects().await? {
            let missing = unexplained(&record);
            ensure!(missing.is_empty(), "a MysqlFailover lacks {}: {record}", missing.join(", "));
        }
        Ok(())
    }

    /// Returns the time of each write of the `Ready` condition, and whether it reported a problem with a message.
    fn reports(&self) -> Vec<(Instant, bool)> {
        let reports = self.written().into_iter().filter(|one| one.call.resource == "mysqlclusters").filter_map(|one| {
            let ready =
                one.body["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == "Ready")?;
            Some((one.at, (ready["status"] != "True" || ready["reason"] == "Degraded") && has_text(&ready["message"])))
        });
        reports.collect()
    }
}

/// Checks that a pause was short or was explained within `bound`. `reports` lists the status writes and whether each
/// reported a problem.
fn in_time(start: Instant, end: Instant, bound: Duration, reports: &[(Instant, bool)]) -> bool {
    let until = start + bound + LATE;
    let before = reports.iter().rfind(|(at, _)| *at <= start).is_some_and(|(_, reports)| *reports);
    end <= until || before || reports.iter().any(|(at, reports)| *reports && *at >= start && *at <= until)
}

fn has_text(text: &Value) -> bool {
    text.as_str().is_some_and(|text| !text.trim().is_empty())
}

/// Checks that a condition has a reason, and also a message if it reports a problem.
fn explains(condition: &Value) -> bool {
    let well = if condition["type"] == "Reconciling" || condition["type"] == "Stalled" { "False" } else { "True" };
    has_text(&condition["reason"]) && (condition["status"] == well || has_text(&condition["message"]))
}

/// Returns the explanations that a record lacks: the cause, the evidence, the reason for each candidate's verdict, the
/// chosen server, or the reason for a failure.
fn unexplained(record: &Value) -> Vec<&'static str> {
    let (cause, status) = (&record["spec"]["cause"], &record["status"]);
    let all = |list: &str, field: &str| {
        status[list].as_array().is_none_or(|list| list.iter().all(|one| has_text(&one[field])))
    };
    let phase = |phase: &str| status["phase"] == phase;
    let forced = cause["analysis"] == "Forced" || cause["analysis"] == "Switchover";
    let seen = status["evidence"].as_array().is_some_and(|seen| !seen.is_empty()) && all("evidence", "saw");
    let chosen = || {
        let chosen = |one: &&Value| one["verdict"] == "Chosen";
        let chosen: Vec<_> = status["candidates"].as_array().into_iter().flatten().filter(chosen).collect();
        chosen.len() == 1 && chosen[0]["server"] == status["newPrimary"]
    };
    let reopened = status["newPrimary"] == status["oldPrimary"] || status["newPrimary"].is_null();
    let failed = status["steps"].as_array().into_iter().flatten().filter(|step| step["outcome"] == "Failed");
    [
        (has_text(&cause["analysis"]), "the cause"),
        (if forced { has_text(&cause["reason"]) } else { seen }, "the evidence"),
        (all("candidates", "reason"), "the reason for a candidate's verdict"),
        (!phase("Succeeded") || reopened || chosen(), "the chosen server"),
        (!(phase("Failed") || phase("Refused")) || has_text(&status["message"]), "the reason for the failure"),
        (failed.into_iter().all(|step| has_text(&step["reason"])), "the reason for a failed step"),
    ]
    .into_iter()
    .filter_map(|(holds, what)| (!holds).then_some(what))
    .collect()
}

mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_long_pause_is_explained_in_time() {
        let now = Instant::now();
        let after = |ms: u64| now + Duration::from_millis(ms);
        let in_time = |start, end, reports: &[_]| in_time(start, end, Duration::from_secs(5), reports);
        assert!(in_time(now, after(5900), &[]), "a short pause needs no explanation");
        assert!(!in_time(now, after(9000), &[(after(7000), true)]), "the explanation came too late");
        assert!(in_time(now, after(9000), &[(after(4000), true), (after(4100), false)]));
        assert!(in_time(after(100), after(9000), &[(now, true)]), "the problem was reported before the pause");
        assert!(!in_time(after(100), after(9000), &[(now, true), (after(50), false)]));
    }

    #[test]
    fn condition_that_reports_a_problem_needs_reason_and_message() {
        assert!(explains(&json!({ "status": "True", "reason": "Healthy", "message": "" })));
        assert!(!explains(&json!({ "status": "False", "reason": "Blocked", "message": " " })));
        assert!(!explains(&json!({ "status": "True", "reason": "" })));
        let stalled = |status: &str| json!({ "type": "Stalled", "status": status, "reason": "Idle", "message": "" });
        assert!(explains(&stalled("False")) && !explains(&stalled("True")));
    }

    #[test]
    fn missing_explanations_in_a_record_are_detected() {
        let record = json!({
            "spec": { "cause": { "analysis": "DeadPrimary", "server": "a:1" } },
            "status": {
                "phase": "Succeeded", "oldPrimary": "a:1", "newPrimary": "b:1",
                "evidence": [{ "server": "b:1", "saw": "lost the connection to its source" }],
                "candidates": [{ "server": "b:1", "verdict": "Chosen", "reason": "most advanced replica" }],
                "steps": [{ "step": "Claim", "outcome": "Done" }],
            },
        });
        assert!(unexplained(&record).is_empty());
        for (place, value, lacks) in [
            ("/spec/cause/analysis", json!(""), "the cause"),
            ("/status/evidence", json!([]), "the evidence"),
            ("/status/candidates/0/reason", json!(""), "the reason for a candidate's verdict"),
            ("/status/candidates/0/verdict", json!("Eligible"), "the chosen server"),
            ("/status/phase", json!("Refused"), "the reason for the failure"),
            ("/status/steps/0/outcome", json!("Failed"), "the reason for a failed step"),
        ] {
            let mut record = record.clone();
            *record.pointer_mut(place).unwrap() = value;
            assert_eq!(unexplained(&record), [lacks]);
        }
        let mut forced = record;
        forced["spec"]["cause"] = json!({ "analysis": "Forced", "reason": "maintenance" });
        forced["status"]["evidence"] = json!([]);
        assert!(unexplained(&forced).is_empty());
    }
}
