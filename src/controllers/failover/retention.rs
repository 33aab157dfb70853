//! Garbage-collects finished switchovers, operations and recovery records.

use std::fmt::Debug;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, Preconditions},
};
use serde::de::DeserializeOwned;

use crate::k8s::deadline::{CallError, call};

/// Maximum number of deletions per call. Their watch events trigger the next call.
const REMOVALS_MAX: usize = 20;
/// Minimum time for which a finished object is kept, so that a client that waits for it can read the result.
const RETENTION_MIN: SignedDuration = SignedDuration::from_mins(15);

/// Selects the finished objects to delete: those with a `generateName`, except the `keep` most recently finished ones
/// and any that finished in the last 15 minutes. `finished` pairs each object with its status conditions.
///
/// An object that a user named explicitly is never deleted. Applying its manifest again would recreate it and repeat
/// the action.
pub(crate) fn surplus<'a, K: ResourceExt>(finished: &[(&'a K, &[Condition])], keep: u32, now: Timestamp) -> Vec<&'a K> {
    let generated = |object: &K| object.meta().generate_name.as_ref().is_some_and(|prefix| !prefix.is_empty());
    let ended = |conditions: &[Condition]| conditions.iter().map(|condition| condition.last_transition_time.0).max();
    let generated = finished.iter().filter(|(object, _)| generated(object));
    let mut found: Vec<_> = generated.filter_map(|(object, conditions)| Some((ended(conditions)?, *object))).collect();
    found.sort_by_key(|(ended, object)| std::cmp::Reverse((*ended, object.name_any())));
    let beyond = found.into_iter().skip(usize::try_from(keep).unwrap_or(usize::MAX));
    beyond.filter(|(ended, _)| now.duration_since(*ended) > RETENTION_MIN).map(|(_, object)| object).collect()
}

/// Deletes a limited number of `objects`. A UID precondition protects an object that was recreated with the same name.
///
/// # Errors
/// [`CallError`]. An object that is already gone is not an error.
pub(crate) async fn remove<K>(api: &Api<K>, objects: &[&K]) -> Result<(), CallError>
where
    K: ResourceExt + Clone + DeserializeOwned + Debug,
{
    for object in objects.iter().take(REMOVALS_MAX) {
        let preconditions = Preconditions { uid: object.uid(), resource_version: None };
        let params = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::background() };
        match call("delete an old finished resource", api.delete(&object.name_any(), &params)).await {
            Ok(_) => {}
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::{api::batch::v1::Job, apimachinery::pkg::apis::meta::v1::Time};
    use kube::core::ObjectMeta;

    use super::*;

    #[test]
    fn only_old_objects_with_generated_names_beyond_the_limit_are_deleted() {
        let object = |name: &str, generate_name: Option<&str>| Job {
            metadata: ObjectMeta {
                name: Some(name.to_owned()),
                generate_name: generate_name.map(str::to_owned),
                ..ObjectMeta::default()
            },
            ..Job::default()
        };
        let ended = |second: i64| {
            let last_transition_time = Time(Timestamp::from_second(second).unwrap());
            [Condition {
                last_transition_time,
                message: String::new(),
                observed_generation: None,
                reason: String::new(),
                status: String::new(),
                type_: String::new(),
            }]
        };
        let objects = [("a", Some("x-")), ("b", Some("x-")), ("c", Some("x-")), ("named", None)];
        let objects = objects.map(|(name, generate_name)| object(name, generate_name));
        let times = [1, 3, 2, 0].map(ended);
        let finished: Vec<_> = objects.iter().zip(times.iter().map(<[Condition; 1]>::as_slice)).collect();
        let names = |keep, second| {
            let surplus = surplus(&finished, keep, Timestamp::from_second(second).unwrap());
            surplus.into_iter().map(ResourceExt::name_any).collect::<Vec<_>>()
        };
        assert_eq!(names(1, 1000), ["c", "a"]);
        assert_eq!(names(1, 902), ["a"]);
        assert_eq!(names(3, 1000), [""; 0]);
    }
}
