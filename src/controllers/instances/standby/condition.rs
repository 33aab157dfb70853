//! Derives the condition `StandbyReady`, the lag and the possible loss. Performs no IO.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{
    super::members::STOPPED,
    facts::Inputs,
    recopy,
    source::{Routes, Source},
    stored,
};
use crate::{
    core::{
        model::gtid::GtidSet,
        standby::{
            feed,
            report::{Obstacle, Reason, Report, Route},
            side::{Phase, Side, Term},
        },
    },
    k8s::conditions::DesiredCondition,
    v1alpha1::{
        common::Truth,
        mysql_cluster::{
            instances::status::RolloutStatus,
            standby::{STANDBY_READY, StandbyStatus},
        },
    },
};

/// The values of `lagSeconds`. A longer lag is rounded up to whole days.
const STEPS: [u64; 8] = [2, 20, 60, 300, 1800, 7200, 28_800, 86_400];
/// Time for which the lag must be lower before the status shows that, and between two writes of `currentUntil`.
const STEADY: SignedDuration = SignedDuration::from_secs(30);

/// A true condition's reason and message, or the obstacle.
type Verdict = Result<(&'static str, String), Obstacle>;

/// Follows the lag over time.
#[derive(Debug, Default)]
pub(super) struct Gauge {
    /// The reason of the last condition, if that was false.
    pub(super) problem: Option<Reason>,
    /// The exact lag of a standby, and the number of transactions that it is known to lack.
    pub(super) lag_s: Option<u64>,
    pub(super) missing: Option<u64>,
    /// Time up to which a head had every commit of the source.
    current: Option<Timestamp>,
    /// Last time at which the lag needed the step in the status, and at which `currentUntil` was changed.
    needed_at: Timestamp,
    written_at: Timestamp,
    /// On the primary side: transactions that the standby lacks, and the time at which this side had them.
    sent: Option<(Timestamp, GtidSet)>,
}

impl Gauge {
    /// Sets the lag and the possible loss in `status`, and returns the condition.
    pub(super) fn describe(
        &mut self,
        inputs: &Inputs<'_>,
        (routes, export_failure): (&Routes, Option<&String>),
        rollout: Option<&RolloutStatus>,
        status: &mut StandbyStatus,
        now: Timestamp,
    ) -> DesiredCondition {
        let side = stored::side(status, inputs.cluster);
        let follows = matches!(side.phase, Phase::Standby | Phase::Promoting);
        self.measure(inputs, follows, status, now);
        let verdict = match (&inputs.cluster.source, side.phase) {
            (None, _) => Err(unavailable(
                "the volumes belong to a standby; add spec.standby, with role Primary to make it writable",
            )),
            (Some(Source::Import(_)), Phase::Primary) => imported(inputs),
            _ if side.phase != Phase::Primary && is_writable(inputs) => Err(Reason::ChangingSides
                .because("a server still accepts writes; if this continues, check the condition Stalled")),
            (Some(_), Phase::Demoting) if side.wants_primary => Err(unconfirmed(inputs, routes, &side)),
            (Some(_), _) if let Some(problem) = &routes.problem => Err(unavailable(problem)),
            (Some(_), Phase::Copying) => Err(copying(inputs, rollout)),
            (Some(_), Phase::Demoting) => Err(demoting(inputs)),
            (Some(spec), Phase::Primary) => self.of_primary(inputs, spec, &side, now),
            (Some(spec), _) => self.of_standby(inputs, spec, &side, status),
        };
        self.show(inputs, &side, status, now);
        let has_finding = inputs.cluster.source.as_ref().is_some_and(Source::is_import)
            && side.phase == Phase::Primary
            && verdict.is_err();
        self.problem = None;
        if inputs.state.spec.stopped && !has_finding {
            let message = "the instances are stopped, so this side neither follows nor changes its role";
            return DesiredCondition::new(STANDBY_READY, Truth::Unknown, STOPPED, message);
        }
        match verdict {
            Ok((reason, message)) => DesiredCondition::new(STANDBY_READY, Truth::True, reason, &message),
            Err(Obstacle { reason, mut message }) => {
                self.problem = Some(reason);
                message.extend(export_failure.map(|error| format!("; failed to export them: {error}")));
                message.extend(recopy::delay(inputs, status).map(|why| format!("; the new copy waits {why}")));
                DesiredCondition::new(STANDBY_READY, Truth::False, &reason.to_string(), &message)
            }
        }
    }

    /// Returns the condition of a new cluster that cannot tell whether the other side is already the primary.
    pub(super) fn undecided(&mut self, inputs: &Inputs<'_>, routes: &Routes) -> Option<DesiredCondition> {
        self.problem = None;
        inputs.cluster.source.as_ref()?;
        let failure = routes.problem.as_ref().or_else(|| inputs.reports().find_map(|it| it.source_failure.as_ref()))?;
        let message = format!(
            "Baton must know whether the other side has data before it creates this cluster: {failure}; if there is no \
             other side yet, delete this MysqlCluster, create it without spec.standby, and add that afterward"
        );
        self.problem = Some(Reason::SourceUnavailable);
        Some(DesiredCondition::new(STANDBY_READY, Truth::False, &Reason::SourceUnavailable.to_string(), &message))
    }

    fn measure(&mut self, inputs: &Inputs<'_>, follows: bool, status: &StandbyStatus, now: Timestamp) {
        let report = inputs.head_report().filter(|_| follows);
        let reported = report.and_then(|it| Timestamp::from_microsecond(it.current_us?).ok());
        let stored = status.current_until.as_ref().map(|time| time.0);
        self.current = reported.or(self.current).or(stored).filter(|_| follows);
        self.lag_s = self.current.map(|time| now.duration_since(time).as_secs().try_into().unwrap_or_default());
        self.missing = report.and_then(|it| Some(it.source.as_ref()?.gtids.subtract(&it.executed).count()));
    }

    fn show(&mut self, inputs: &Inputs<'_>, side: &Side, status: &mut StandbyStatus, now: Timestamp) {
        let report = inputs.head_report().filter(|_| matches!(side.phase, Phase::Standby | Phase::Promoting));
        status.route = report.and_then(|it| it.route).map(|route| format!("{route:?}"));
        let step =
            self.lag_s.map(|lag| STEPS.into_iter().find(|step| lag < *step).unwrap_or((lag / 86_400 + 1) * 86_400));
        if step.is_none() || step >= status.lag_seconds || now.duration_since(self.needed_at) >= STEADY {
            (status.lag_seconds, self.needed_at) = (step, now);
        }
        let is_recent = self.lag_s <= inputs.cluster.source.as_ref().map(Source::max_lag_s);
        let follows = is_recent && report.is_some_and(|it| it.obstacle.is_none());
        let until =
            self.current.filter(|_| !follows).and_then(|time| Timestamp::from_second(time.as_second()).ok()).map(Time);
        let is_due = until.is_none() || status.current_until.is_none() || now.duration_since(self.written_at) >= STEADY;
        if is_due && until != status.current_until {
            (status.current_until, self.written_at) = (until, now);
        }
        let has_all = side.holds_term() && report.is_some_and(|it| side.term.gtids.as_ref() == Some(&it.executed));
        status.would_lose = match (&status.current_until, status.lag_seconds) {
            _ if !matches!(side.phase, Phase::Standby | Phase::Promoting) => None,
            _ if has_all => Some("nothing".to_owned()),
            (Some(time), _) => Some(format!("at most the source's commits after {}", time.0)),
            (None, Some(lag)) => Some(format!("at most the source's commits of the last {lag} s")),
            (None, None) => {
                Some("unknown, because this side has not caught up with the source since its start".to_owned())
            }
        };
    }

    fn of_primary(&mut self, inputs: &Inputs<'_>, spec: &Source, side: &Side, now: Timestamp) -> Verdict {
        let peer = peer(inputs)?;
        if matches!(peer.phase, Phase::Primary | Phase::Demoting) && peer.holds_term() {
            let advice = match peer.term.number < side.term.number {
                true => "the other side has not stopped its writes; it does when it can read this side",
                false => "both sides are writable; set role Standby on the side whose writes may be given up",
            };
            return Err(Reason::BothPrimary.because(advice));
        }
        let cause = if peer.term.number < side.term.number {
            Some("it has not seen this term")
        } else {
            peer.obstacle.as_deref()
        };
        if let Some(cause) = cause {
            return Err(
                Reason::Lagging.because(format!("the other side does not follow ({cause}); check its StandbyReady"))
            );
        }
        let source = inputs.source();
        self.note_sent(inputs.head_report().map(|it| &it.executed), source.map(|it| &it.gtids), now);
        let until = source.and_then(|it| Timestamp::from_microsecond(it.until_us).ok());
        let oldest = until.into_iter().chain(self.sent.as_ref().map(|it| it.0)).min().unwrap_or(now);
        match now.duration_since(oldest).as_secs() > spec.max_lag_s().try_into().unwrap_or(i64::MAX) {
            true => Err(Reason::Lagging.because("the other side is more than maxLag behind; check its StandbyReady")),
            false => Ok(("Primary", "this side is the primary, and the other side follows it".to_owned())),
        }
    }

    /// Updates [`Self::sent`] from the transactions of the two sides. Those that this side has lost never arrive.
    fn note_sent(&mut self, own: Option<&GtidSet>, other: Option<&GtidSet>, now: Timestamp) {
        let has_arrived = |sent: &GtidSet| other.is_some_and(|it| it.contains(&sent.intersect(own.unwrap_or(sent))));
        self.sent.take_if(|(_, sent)| has_arrived(sent));
        self.sent = self.sent.take().or_else(|| Some((now, own?.clone())));
    }

    fn of_standby(&self, inputs: &Inputs<'_>, spec: &Source, side: &Side, status: &StandbyStatus) -> Verdict {
        let report =
            inputs.head_report().ok_or_else(|| unavailable("no instance follows the source; see status.instances"))?;
        let accept = match spec {
            Source::Import(_) => "set spec.import.acceptDataLoss".to_owned(),
            Source::Standby(..) => format!("set spec.standby.acceptDataLoss to {}", side.term.number),
        };
        let peer = inputs.source().and_then(|source| source.side.as_ref());
        if let Some(obstacle) = &report.obstacle {
            let hint = match peer.is_some_and(|peer| peer.phase == Phase::Primary) {
                true => "the other side is the primary, so set role Standby here".to_owned(),
                false => format!("to promote this side as it is, {accept}"),
            };
            return Err(explain(obstacle, report, status, side.wants_primary.then_some(hint)));
        }
        let extra = side.term.gtids.as_ref().filter(|_| side.holds_term()).map(|all| report.executed.subtract(all));
        let is_idle = side.holds_term() || peer.is_some_and(|peer| peer.holds_term() && peer.phase == Phase::Standby);
        let route = report.route.map_or("", |route| match route {
            Route::Repository => " from its repository",
            Route::Replication => " by replication",
        });
        let warning = report.source_failure.as_ref().map(|failure| format!("; warning: {failure}")).unwrap_or_default();
        Err(match () {
            () if let Some(extra) = extra.filter(|extra| !extra.is_empty()) => feed::diverged(&extra),
            () if let Some(Err(differences)) = &report.compared => Reason::DataDiffers.because(differences),
            () if spec.is_import() && status.compared.is_none() => {
                Reason::Comparing.because("the data is compared with the source once it has caught up")
            }
            () if spec.is_import() && side.wants_primary && !report.finished => {
                Reason::SourceWritable.because(format!(
                    "the promotion waits: {}",
                    report
                        .waits_for
                        .as_deref()
                        .unwrap_or("the source must have read_only on, and all its transactions must arrive")
                ))
            }
            () if side.phase == Phase::Promoting => {
                Reason::ChangingSides.because(inputs.finished(side).err().unwrap_or_else(|| "promoting".to_owned()))
            }
            () if peer.is_some_and(|peer| peer.term.number == side.term.number && peer.term.holder == side.id)
                && !side.holds_term() =>
            {
                Reason::BothStandby.because(format!(
                    "both sides were primaries, and both were demoted; on the side whose writes are to be kept, \
                     set role Primary, and {accept}"
                ))
            }
            () if side.wants_primary => Reason::SourceWritable
                .because(format!("{}; if the other side is lost, {accept}", advise_second_primary(&side.term))),
            () if is_idle => {
                Reason::BothStandby.because("neither side accepts writes; set role Primary on one of them")
            }
            () if report.current_us.is_none() => Reason::Lagging.because("the head is catching up with the source"),
            () if self.lag_s > Some(spec.max_lag_s()) => Reason::Lagging
                .because("the lag exceeds maxLag; check the source's condition Archiving, and this side's load"),
            () => return Ok(("Following", format!("following the source{route}{warning}"))),
        })
    }
}

/// Returns the advice for a side that asks for the primary role while the other side holds `term`.
fn advise_second_primary(term: &Term) -> &'static str {
    match term.number > 1 && term.gtids.is_none() {
        true => "the other side has replaced this one as the primary, so set role Standby here",
        false => {
            "the other side is the primary; to change the sides, set role Standby there; to stay a standby, set it here"
        }
    }
}

/// Checks that the source of a finished import has committed nothing since. A finding stays when the source or
/// this cluster is stopped.
fn imported(inputs: &Inputs<'_>) -> Verdict {
    let report = inputs.head_report().filter(|it| !it.executed.is_empty());
    let missed = report.and_then(|it| Some(it.source.as_ref()?.gtids.subtract(&it.executed)));
    let was_primary = inputs.cluster.side().is_some_and(|side| side.phase == Phase::Primary);
    let before = inputs.cluster.status.conditions.iter().find(|it| it.type_ == STANDBY_READY);
    let found = before.filter(|it| was_primary && it.reason == Reason::SourceWritable.to_string());
    if let (None, Some(found)) = (&missed, found) {
        return Err(Reason::SourceWritable.because(&found.message));
    }
    let missed = missed.unwrap_or_default();
    let first = missed.runs().next().map(|(origin, first, _)| format!("{origin}:{first}"));
    match first {
        None => Ok(("Imported", "the import has ended; remove spec.import".to_owned())),
        Some(first) => Err(Reason::SourceWritable.because(format!(
            "the source has transactions that this cluster will not get, from {first} on; check with mysqlbinlog whether \
             an application or only the provider wrote them, and then remove spec.import"
        ))),
    }
}

/// Adds advice to the message of the head's obstacle.
fn explain(obstacle: &Obstacle, report: &Report, status: &StandbyStatus, hint: Option<String>) -> Obstacle {
    let first = match (obstacle.reason, &report.source_failure, &status.export) {
        (Reason::FellBehind, Some(failure), _) => {
            Some(format!("first fix the other route, which may still have these transactions: {failure}"))
        }
        (Reason::Diverged, _, Some(_)) => {
            Some("first fetch their export, which status.standby.export names".to_owned())
        }
        _ => None,
    };
    obstacle
        .reason
        .because(Vec::from_iter([Some(obstacle.message.clone()), first, hint].into_iter().flatten()).join("; "))
}

fn is_writable(inputs: &Inputs<'_>) -> bool {
    inputs.state.instances.iter().any(|instance| instance.report.as_ref().is_some_and(|report| report.writable))
}

fn unavailable(message: &str) -> Obstacle {
    Reason::SourceUnavailable.because(message)
}

fn copying(inputs: &Inputs<'_>, rollout: Option<&RolloutStatus>) -> Obstacle {
    let is_of_copy = |it: &Obstacle| matches!(it.reason, Reason::CopyFailed | Reason::DryRun);
    let reported = inputs.reports().find_map(|report| report.obstacle.clone().filter(is_of_copy));
    let problem = rollout.and_then(|it| it.problem.as_ref()).map(|it| Reason::CopyFailed.because(&it.message));
    reported.or(problem).unwrap_or_else(|| Reason::Copying.because("copying the source; see status.rollout.progress"))
}

/// Describes a side that asks for the primary role after a long outage, and cannot read the other side.
fn unconfirmed(inputs: &Inputs<'_>, routes: &Routes, side: &Side) -> Obstacle {
    let why = routes.problem.clone().or_else(|| peer(inputs).err().map(|it| it.message)).unwrap_or_default();
    Reason::SourceUnavailable.because(format!(
        "this side stays read-only until it has read the other side, which may have been promoted during its outage: \
         {why}; if that side accepts no writes, set spec.standby.acceptDataLoss to {}",
        side.term.number
    ))
}

fn demoting(inputs: &Inputs<'_>) -> Obstacle {
    match (peer(inputs), inputs.fenced()) {
        (Err(Obstacle { reason, message }), _) => reason.because(format!(
            "writes are stopped, but the other side cannot take over: {message}; set role Primary to resume them"
        )),
        (_, Err(why)) => Reason::ChangingSides.because(format!("stopping the writes: {why}")),
        (_, Ok(_)) => Reason::ChangingSides.because("stopping the writes"),
    }
}

/// Returns the state of the other side, or the reason why it is not known.
fn peer<'a>(inputs: &Inputs<'a>) -> Result<&'a Side, Obstacle> {
    let Some(source) = inputs.source() else {
        let failure =
            inputs.head_report().into_iter().chain(inputs.reports()).find_map(|it| it.source_failure.as_deref());
        let outdated =
            "no instance has read the other side; if the pods are older than spec.standby, delete the pod of a replica";
        return Err(unavailable(failure.unwrap_or(outdated)));
    };
    if !inputs.is_related(source) {
        return Err(feed::wrong_source());
    }
    let side = source.side.as_ref().ok_or_else(|| unavailable("the other side has no spec.standby"))?;
    match inputs.cluster.status.standby.as_ref().is_some_and(|own| own.id == side.id) {
        true => Err(Reason::WrongSource.because("the source is this cluster itself; name the other side in the spec")),
        false => Ok(side),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        controllers::instances::{spec::Cluster, state::tests::writable_state},
        core::testing::snapshot::transactions,
    };

    /// Returns the reason of a finished import whose instances are stopped, and which had the reason `before`.
    fn reason_when_stopped(before: &str) -> String {
        let condition = json!({ "type": STANDBY_READY, "reason": before, "lastTransitionTime": Timestamp::UNIX_EPOCH });
        let object = json!({
            "metadata": { "name": "shop", "namespace": "prod", "uid": "1" },
            "spec": {
                "instances": { "image": "mysql:8.4", "storage": { "size": "20Gi" } },
                "import": { "host": "shop.example.com", "secretName": "rds", "promote": true },
            },
            "status": { "standby": { "id": "1", "holder": "1", "term": 2, "phase": "Primary" }, "conditions": [condition] },
        });
        let cluster = Cluster::new(serde_json::from_value(object).unwrap()).unwrap();
        let (mut state, mut status) = (writable_state(Vec::new()), cluster.status.standby.clone().unwrap());
        state.spec.stopped = true;
        let inputs = Inputs { cluster: &cluster, state: &state, view: None };
        let mut gauge = Gauge { problem: Some(Reason::Lagging), ..Gauge::default() };
        let reason =
            gauge.describe(&inputs, (&Routes::default(), None), None, &mut status, Timestamp::UNIX_EPOCH).reason;
        assert_eq!(gauge.problem.map_or(STOPPED.to_owned(), |it| it.to_string()), reason);
        reason
    }

    #[test]
    fn standby_does_not_lag_by_transactions_that_the_primary_side_has_lost() {
        let mut gauge = Gauge::default();
        let mut lags_since = |own, other, second| {
            let now = Timestamp::from_second(second).unwrap();
            gauge.note_sent(Some(&transactions(1, own)), Some(&transactions(1, other)), now);
            gauge.sent.as_ref().unwrap().0.as_second()
        };
        assert_eq!([lags_since(9, 5, 1), lags_since(7, 5, 2), lags_since(7, 7, 3)], [1, 1, 3]);
    }

    #[test]
    fn late_writes_on_the_source_stay_reported_in_a_stopped_cluster() {
        assert_eq!(reason_when_stopped("SourceWritable"), "SourceWritable");
        assert_eq!(reason_when_stopped("Imported"), STOPPED);
    }

    #[test]
    fn replaced_side_is_not_advised_to_demote_the_other() {
        let advice = |number, gtids| advise_second_primary(&Term { number, holder: "other".to_owned(), gtids });
        assert!(advice(2, None).ends_with("set role Standby here"));
        assert!([advice(1, None), advice(2, Some(transactions(1, 5)))].iter().all(|it| it.contains("Standby there")));
    }
}
