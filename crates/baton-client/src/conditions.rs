//! Renders status conditions by the Kubernetes convention: `lastTransitionTime` changes only when `status` changes.

use baton_api::v1alpha1::common::Truth;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// Longest message that `metav1.Condition` allows, in bytes.
const MESSAGE_LEN_MAX: usize = 32768;

/// Desired content of a condition, without its transition time and generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredCondition {
    /// Condition type, for example `Ready`.
    pub type_: &'static str,
    /// Condition status: true, false or unknown.
    pub truth: Truth,
    /// Machine-readable reason in CamelCase.
    pub reason: String,
    /// Human-readable message. May be empty.
    pub message: String,
}

impl DesiredCondition {
    /// Creates a condition.
    pub fn new(type_: &'static str, truth: Truth, reason: &str, message: &str) -> Self {
        Self { type_, truth, reason: reason.to_owned(), message: message.to_owned() }
    }
}

/// Returns the `Ready`, `Reconciling` and `Stalled` conditions of a resource that runs once, such as a failover.
/// `succeeded` is the result, or `None` while it is still running.
pub fn once(phase: &impl std::fmt::Debug, succeeded: Option<bool>, message: &str) -> [DesiredCondition; 3] {
    let reason = format!("{phase:?}");
    let condition = |type_, holds: bool| DesiredCondition::new(type_, Truth::from(holds), &reason, message);
    [
        condition("Ready", succeeded == Some(true)),
        condition("Reconciling", succeeded.is_none()),
        condition("Stalled", succeeded == Some(false)),
    ]
}

/// Truncates `text` to at most `len` bytes, at a character boundary.
pub fn cut(text: &str, len: usize) -> &str {
    &text[..text.floor_char_boundary(len)]
}

/// Renders the conditions `wanted` in the given order. A condition whose status is unchanged keeps its transition time
/// from `previous`. Conditions of other types are kept, because another controller may have added them.
pub fn render(
    previous: &[Condition],
    wanted: &[DesiredCondition],
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let render = |wanted: &DesiredCondition| {
        let before = previous.iter().find(|condition| condition.type_ == wanted.type_);
        let same = before.filter(|before| before.status == wanted.truth.as_str());
        Condition {
            type_: wanted.type_.to_owned(),
            status: wanted.truth.as_str().to_owned(),
            reason: wanted.reason.clone(),
            message: cut(&wanted.message, MESSAGE_LEN_MAX).to_owned(),
            last_transition_time: same.map_or(Time(now), |same| same.last_transition_time.clone()),
            observed_generation: generation,
        }
    };
    let foreign = previous.iter().filter(|old| wanted.iter().all(|wanted| wanted.type_ != old.type_));
    wanted.iter().map(render).chain(foreign.cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn transition_time_changes_only_with_the_status() {
        let first = render(&[], &[DesiredCondition::new("Ready", Truth::True, "Up", "all is well")], Some(1), at(1));
        let reworded = render(&first, &[DesiredCondition::new("Ready", Truth::True, "Fine", "still")], Some(2), at(2));
        assert_eq!(reworded[0].last_transition_time.0, at(1));
        assert_eq!(reworded[0].reason, "Fine");
        let down = render(&reworded, &[DesiredCondition::new("Ready", Truth::False, "Down", "")], Some(2), at(3));
        assert_eq!(down[0].last_transition_time.0, at(3));
    }

    #[test]
    fn conditions_of_other_controllers_are_kept() {
        let theirs = render(&[], &[DesiredCondition::new("Theirs", Truth::True, "X", "")], None, at(1));
        let both = render(&theirs, &[DesiredCondition::new("Ready", Truth::Unknown, "Y", "")], None, at(2));
        assert_eq!(both.iter().map(|condition| condition.type_.as_str()).collect::<Vec<_>>(), ["Ready", "Theirs"]);
    }

    #[test]
    fn text_is_truncated_at_a_character_boundary() {
        assert_eq!(cut("aü", 2), "a");
        assert_eq!(cut("aü", 3), "aü");
    }
}
