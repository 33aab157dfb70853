//! Turns the checks and the results of a cluster's hooks into its readiness and its warnings.

use baton_client::records::hooks::{failed, newest_change};
use kube::ResourceExt;

use super::{Hooks, check, lock};
use crate::{
    controllers::{model::resources::Objects, waiting::Pool},
    core::{
        model::hook::HookSpec,
        report::{reason::Reason, status::ConditionValue},
    },
};

impl Hooks {
    /// Starts the checks of the hooks in the current spec, and ends those of the earlier one.
    pub(crate) fn start_checks(&self) {
        let (context, desired) = (&self.context, self.desired());
        let valid = desired.policy.hooks.iter().filter(|hook| hook.never.is_none());
        let valid = valid.filter_map(|hook| desired.hook(&hook.name));
        let checks = valid.map(|hook| (hook.name.clone(), check::start(&context.shared, &context.key.namespace, hook)));
        let checks = checks.collect();
        *lock(&context.checks) = checks;
    }

    /// Returns the hooks, each with the reason why it cannot run. Returns `None` until all have been checked.
    pub(crate) fn checked(&self) -> Option<Vec<HookSpec>> {
        let checked = |hook: &HookSpec| {
            let never = hook.never.clone().or(self.context.check(&hook.name)?.obstacle);
            Some(HookSpec { never, ..hook.clone() })
        };
        self.desired().policy.hooks.iter().map(checked).collect()
    }

    /// Returns the veto that keeps the current outage from ending.
    pub(crate) fn veto(&self) -> Option<String> {
        lock(&self.context.attempts).veto.clone()
    }

    /// Returns the warnings about hooks and waiting Jobs, the most important first.
    pub(crate) fn warnings(&self, objects: &Objects, failover_pool: Option<&Pool>) -> Vec<ConditionValue> {
        let (desired, mut found) = (self.desired(), Vec::new());
        let mut pools = Vec::from_iter(failover_pool.cloned());
        for HookSpec { name, never, .. } in &desired.policy.hooks {
            let check = self.context.check(name).unwrap_or_default();
            let prestart = desired.hook(name).is_some_and(|hook| hook.prestart == Some(true));
            found.extend(match (never.clone().or(check.obstacle), check.doubt) {
                (Some(reason), _) => Some((Reason::HookCannotRun, format!("hook {name} cannot run: {reason}"))),
                (_, Some(reason)) => Some((Reason::HookUnverified, format!("hook {name} was not checked: {reason}"))),
                _ => (prestart && check.pool.is_none()).then(|| {
                    let needs = "which needs the chart value jobs.waiting and a container with a command";
                    (Reason::NoWaitingJob, format!("hook {name} has prestart, {needs}"))
                }),
            });
            pools.extend(check.pool);
        }
        let problem = pools.iter().find_map(|pool| pool.state().problem);
        found.extend(problem.map(|it| (Reason::NoWaitingJob, format!("pods would start during an outage: {it}"))));
        found.extend(self.last_failures(objects).map(|message| (Reason::HookFailed, message)));
        found.sort_by_key(|(reason, _)| (*reason != Reason::HookCannotRun, *reason != Reason::HookFailed));
        found.into_iter().map(|(reason, message)| ConditionValue::new(Some(true), reason.name(), message)).collect()
    }

    /// Describes the hooks that failed in the last change of the primary, and are still in the spec.
    fn last_failures(&self, objects: &Objects) -> Option<String> {
        let (desired, record) = (self.desired(), newest_change(&objects.records, &self.context.key.name)?);
        let is_dismissed = record.annotations().contains_key(crate::v1alpha1::ANNOTATION_ACKNOWLEDGED_BY);
        let runs = failed(record).filter(|(_, run)| !is_dismissed && desired.hook(&run.name).is_some());
        let names: Vec<_> = runs.map(|(_, run)| run.name.as_str()).collect();
        let (names, record) = (names.join(", "), record.name_any());
        (!names.is_empty()).then(|| {
            format!(
                "hooks failed in MysqlFailover {record}: {names}; see `kubectl baton history {record}`, and run them \
                 again with `kubectl baton hooks rerun {record}`"
            )
        })
    }
}
