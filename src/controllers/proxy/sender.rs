//! Sends one proxy its assignment, at once after each change and otherwise every second.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use baton_proxy::control::{ASSIGN, Assignment, Hold, Report, Server, Settings, Verification};
use reqwest::Method;
use tokio::time::{Instant, sleep};

use super::{Proxies, handle::Contact, target::Target};
use crate::{
    controllers::{control::ControlClient, model::desired::Desired},
    core::model::id::ServerAddr,
    v1alpha1::mysql_cluster::TlsMode,
};

/// Pause between two assignments that are the same.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Pause after a failure, and while the proxy has something to report soon.
const RETRY: Duration = Duration::from_millis(200);
/// Timeout of a request, in addition to the time that it asks the proxy to wait.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// Orders all assignments of this process.
static SEQUENCE: AtomicU64 = AtomicU64::new(0);

/// Runs while this process is the leader.
pub(super) async fn run(proxies: Proxies, address: ServerAddr, client: ControlClient) {
    let (state, mut targets) = (&proxies.0, proxies.0.target.subscribe());
    loop {
        let target = targets.borrow_and_update().clone();
        let exchange = async {
            let mut pause = RETRY;
            if state.context.view.borrow().is_some() && state.context.shared.leads() {
                let result = send(&proxies, &client, &target).await;
                pause = if result.as_ref().is_ok_and(|it| it.ready && it.pending == 0) { HEARTBEAT } else { RETRY };
                state.contacts.send_modify(|all| {
                    let is_troubled = !result.as_ref().is_ok_and(|report| report.problem.is_none());
                    let since = all.get(&address).and_then(|before| before.troubled_since).unwrap_or_else(Instant::now);
                    let troubled_since = is_troubled.then_some(since);
                    all.insert(address.clone(), Contact { target: target.clone(), result, troubled_since });
                });
            }
            sleep(pause).await;
        };
        tokio::select! {
            () = exchange => {}
            _ = targets.changed() => {}
        }
    }
}

async fn send(proxies: &Proxies, client: &ControlClient, target: &Target) -> Result<Report, String> {
    let assignment = assignment(proxies, target);
    let body = serde_json::to_string(&assignment).map_err(|error| error.to_string())?;
    let report: Report =
        client.request(Method::POST, ASSIGN, body, TIMEOUT + Duration::from_millis(assignment.wait_ms)).await?;
    match report.epoch > assignment.epoch {
        true => {
            Err(format!("it has the later epoch {}; delete its pod if the cluster's status was restored", report.epoch))
        }
        false => Ok(report),
    }
}

/// Returns the assignment for a pod that starts while no operator runs, or `None` while there is no primary. It has no
/// passwords, and its epoch is below that of any other.
pub(super) fn lasting_assignment(proxies: &Proxies) -> Option<Vec<u8>> {
    let target = proxies.0.target.borrow().clone();
    let Assignment { primary, readers, settings, .. } = assignment(proxies, &target);
    let settings = Settings { accounts: Vec::new(), peers: Vec::new(), ..settings };
    serde_json::to_vec(&Assignment { primary: Some(primary?), readers, settings, ..Assignment::default() }).ok()
}

fn assignment(proxies: &Proxies, target: &Target) -> Assignment {
    let (context, now) = (&proxies.0.context, Instant::now());
    let desired = context.desired.borrow();
    let server = |address: &ServerAddr| Server {
        address: address.clone(),
        tls_name: desired.connect.tls_names.get(address).cloned(),
    };
    let holding = target.holding.filter(|holding| holding.until > now);
    let left_ms = |until: Instant| until.saturating_duration_since(now).as_millis().try_into().unwrap_or(0);
    Assignment {
        epoch: target.epoch.max(desired.epoch).0,
        sender: context.shared.identity.clone(),
        sequence: SEQUENCE.fetch_add(1, Ordering::Relaxed),
        primary: target.primary.as_ref().map(server),
        keeps_primary: !target.is_known,
        next: target.next.as_ref().filter(|_| holding.is_some()).map(server),
        readers: target.readers(desired.policy.reading.uses_primary).map(|all| all.into_iter().map(server).collect()),
        failed: target.replicas.iter().flat_map(|replicas| &replicas.failed).cloned().collect(),
        hold: holding.map_or(Hold::None, |holding| holding.hold),
        hold_ms: holding.map_or(0, |holding| left_ms(holding.until)),
        wait_ms: holding.map_or(0, |holding| left_ms(holding.awaited_until)),
        settings: Settings {
            accounts: proxies.0.accounts.borrow().clone(),
            peers: proxies.0.contacts.borrow().keys().cloned().collect(),
            ..settings(&desired)
        },
    }
}

fn settings(desired: &Desired) -> Settings {
    let (spec, default) = (desired.routes.proxy.as_ref().map(|proxy| &proxy.settings), Settings::default());
    Settings {
        verification: match desired.connect.tls_mode {
            TlsMode::VerifyIdentity => Verification::Identity,
            TlsMode::VerifyCA => Verification::Ca,
            TlsMode::Disabled | TlsMode::Preferred | TlsMode::Required => Verification::None,
        },
        ca: desired.connect.ca.as_ref().map(|ca| String::from_utf8_lossy(&ca.0).into_owned()),
        max_connections: spec.and_then(|it| it.max_connections).unwrap_or(default.max_connections),
        hold_timeout_ms: spec.and_then(|it| it.hold_timeout).map_or(default.hold_timeout_ms, |it| it.as_ms()),
        ..default
    }
}
