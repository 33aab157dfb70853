//! Hooks for events that have no MysqlFailover record: a switchover that is about to start or was refused, and a
//! detected failure for which no failover starts. Each uses a placeholder recovery with an empty record name.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::{Hooks, poll::Purpose};
use crate::{
    controllers::{failover::switchovers, model::resources::Objects},
    core::{
        failover::{
            hook,
            recovery::{Cause, FailedRole, Phase, Recovery, RecoveryKind, SWITCHOVER, Switchover},
            request::Request,
            switchover::{Check, Checked},
        },
        model::{
            hook::{Event, HookSpec, Run},
            id::ServerAddr,
        },
        report::status::AnalysisView,
    },
};

impl Hooks {
    /// Runs the `PreSwitchover` hooks for a switchover that has passed its checks, and adds their verdict as another
    /// check.
    pub(crate) async fn check(&self, request: &Request, mut checked: Checked) -> Checked {
        let dry_run = request.switchover.is_none_or(|spec| spec.dry_run);
        let Some((from, to)) = checked.servers().filter(|_| !dry_run) else { return checked };
        let intent = self.switchover(request, from, Some(to), Event::PreSwitchover);
        if intent.hooks.is_empty() {
            return checked;
        }
        let found = self.await_blocking(&request.uid, &intent, Event::PreSwitchover).await;
        let passed = found.is_ok();
        let detail = found.map_or_else(|reason| reason, |()| "no PreSwitchover hook vetoed the switchover".to_owned());
        checked.checks.push(Check { name: "HooksAgree", passed, detail });
        checked
    }

    /// Runs the `PostUnsuccessfulFailover` hooks for refused switchovers, because `PreSwitchover` hooks may already
    /// have announced them. Returns the names of the hook tasks.
    pub(super) fn refused(&self, objects: &Objects) -> BTreeSet<String> {
        let primary = self.context.view.borrow().as_ref().and_then(|view| view.primary.clone());
        let mut followed = BTreeSet::new();
        for refused in
            switchovers::refusals_awaiting_hooks(&objects.switchovers, &self.context.key.name, Timestamp::now())
        {
            let Some(from) = refused.from.clone().or_else(|| primary.clone()) else { continue };
            let mut recovery =
                self.switchover(&refused.request, &from, refused.to.as_ref(), Event::PostUnsuccessfulFailover);
            (recovery.phase, recovery.message) = (Phase::Refused, refused.message);
            if !recovery.hooks.is_empty() {
                let name = format!("{}/refused", refused.request.uid);
                self.follow(&name, &recovery, None);
                followed.insert(name);
            }
        }
        followed
    }

    /// Runs the tests of `kubectl baton hooks test`: each hook once, for its first event. Returns the names of the tasks.
    pub(super) fn tested(&self, objects: &Objects) -> BTreeSet<String> {
        let primary = self.context.view.borrow().as_ref().and_then(|view| view.primary.clone());
        let tests = switchovers::awaiting_hook_tests(&objects.switchovers, &self.context.key.name, Timestamp::now());
        let start = |(request, target, called): (Request, Option<ServerAddr>, &str)| {
            let mut test = self.switchover(&request, primary.as_ref()?, target.as_ref(), Event::PreSwitchover);
            let first = |hook: &HookSpec| Some(Run { hook: hook.name.clone(), on: *hook.on.first()? });
            test.hooks = self.desired().policy.hooks.iter().filter_map(first).collect();
            let purpose =
                |run: &Run| if called.split(',').any(|it| it == run.hook) { Purpose::Test } else { Purpose::DryRun };
            self.follow_as(&request.uid, &test, None, purpose);
            Some(request.uid)
        };
        tests.filter_map(start).collect()
    }

    fn switchover(&self, request: &Request, from: &ServerAddr, to: Option<&ServerAddr>, on: Event) -> Recovery {
        let cause = Cause { analysis: SWITCHOVER.to_owned(), server: from.clone(), reason: request.reason.clone() };
        let switchover = Switchover {
            name: request.record.clone(),
            uid: request.uid.clone(),
            max_block_ms: 0,
            requested_by: request.requested_by.clone(),
        };
        Recovery { candidate: to.cloned(), switchover: Some(switchover), ..self.unrecorded(cause, on) }
    }

    pub(super) fn unrecorded(&self, cause: Cause, on: Event) -> Recovery {
        let desired = self.context.desired.borrow();
        let hooks = hook::runs(&desired.policy.hooks, |event| event == on);
        Recovery { hooks, ..Recovery::intent(FailedRole::Primary, desired.epoch, &self.context.shared.identity, cause) }
    }

    /// Runs the `OnFailureDetection` hooks for each failure whose failover is blocked by the spec or by the cooldown.
    /// Returns when the cluster's engine stops.
    pub(crate) async fn run_detection_hooks(self) {
        let mut view = self.context.view.clone();
        let mut current: Option<(ServerAddr, String)> = None;
        loop {
            let blocked = view.borrow_and_update().as_ref().and_then(|view| view.held_back.clone());
            // Compare only the server. A different analysis code for the same server is still the same failure.
            if current.as_ref().map(|(server, _)| server) != blocked.as_ref().map(|blocked| &blocked.server) {
                if let Some((_, name)) = current.take() {
                    self.forget(&name);
                }
                current = blocked.map(|blocked| (blocked.server.clone(), self.detected(&blocked)));
            }
            if view.changed().await.is_err() {
                return;
            }
        }
    }

    fn detected(&self, blocked: &AnalysisView) -> String {
        let cause = Cause { analysis: blocked.code.clone(), server: blocked.server.clone(), reason: String::new() };
        let message =
            self.context.view.borrow().as_ref().map(|view| view.readiness.message.clone()).unwrap_or_default();
        let recovery = Recovery { message, ..self.unrecorded(cause, Event::OnFailureDetection) };
        let name = event_id(&recovery);
        if !recovery.hooks.is_empty() {
            self.follow(&name, &recovery, None);
        }
        name
    }

    /// Drops the hook task of a failure that has ended, so that a standby does not start its hooks after becoming the
    /// leader. The current leader keeps the task, to track running hooks to their end.
    pub(super) fn forget(&self, name: &str) {
        if !self.context.shared.leads() {
            self.lock().remove(name);
        }
    }
}

/// Returns an identifier for the hook runs of an event without a MysqlFailover record. Every leader computes the same
/// value.
pub(super) fn event_id(recovery: &Recovery) -> String {
    match &recovery.switchover {
        Some(request) => request.uid.clone(),
        None if let Some(began_ms) = recovery.began_ms => {
            format!("{}/{}/{began_ms}", recovery.epoch, recovery.cause.server)
        }
        // Omit the analysis code, so that all the codes for a dead server count as one failure. Only `StalledPrimary`
        // is a separate failure.
        None => {
            let stalled = recovery.cause.kind() == RecoveryKind::Stalled;
            format!("{}/{}/{stalled}", recovery.epoch, recovery.cause.server)
        }
    }
}
