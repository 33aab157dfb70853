//! An instance manager that imports a source. The tests take the part of the operator.

use std::time::Duration;

use baton::{
    backup::standby::{COPY, Import, ORDER, Order},
    core::{
        instances::protocol::{self, Account, AccountRole, CloneRequest, Password},
        standby::{
            report::{Reason, Report},
            side::{Phase, Side, Term},
        },
    },
    testing::{folder::Folder, series::Series, servers::Server},
};
use tokio::time::sleep;

use super::lab::launch;
use crate::instance::pod::{Authority, Pod, config};

/// Longer than any time for which a source must commit nothing.
const QUIET: Duration = Duration::from_secs(12);

pub(super) struct Importer {
    pub(super) source: Server,
    pub(super) pod: Pod,
    pub(super) order: Order,
    pub(super) authority: Authority,
    pub(super) folder: Folder,
}

pub(super) fn standby(report: &protocol::Report) -> Report {
    report.standby.as_deref().cloned().unwrap_or_default()
}

pub(super) fn login(address: String, user: &str) -> CloneRequest {
    let (user, password) = (user.to_owned(), Password(user.to_owned()));
    CloneRequest { donor: address, user, password, require_tls: false, ca: None, tls_name: None, inherited: None }
}

impl Importer {
    /// Starts a source with `options`, which still needs the account `admin`, and a manager without data.
    pub(super) async fn start(from: Series, to: Series, options: &[&str]) -> Self {
        let (folder, authority) = (Folder::new().unwrap(), Authority::new());
        let mut source = launch(from, 1, &folder, options);
        let pod = Pod::with_arguments(to, 2, &authority, &config(&[]), &["--has-source"]);
        source.ready().await.unwrap();
        let account = |user: &str, role| Account {
            user: user.into(),
            password: Password(user.into()),
            role,
            fingerprint: "1".into(),
        };
        let order = Order {
            is_head: true,
            may_start: true,
            server: Some(login(source.addr().to_string(), "admin")),
            import: Some(Import { workers: 2, ..Import::default() }),
            accounts: vec![account("baton_operator", AccountRole::Operator), account("link", AccountRole::Standby)],
            ..Order::default()
        };
        Self { source, pod, order, authority, folder }
    }

    pub(super) fn spec(&mut self) -> &mut Import {
        self.order.import.as_mut().unwrap()
    }

    pub(super) async fn enter(&mut self, phase: Phase) {
        let holder = if matches!(phase, Phase::Promoting | Phase::Primary) { "own" } else { "" }.to_owned();
        let (wants_primary, term) = (!holder.is_empty(), Term { number: 1, holder, gtids: None });
        self.order.side = Some(Side { id: "own".to_owned(), phase, term, wants_primary, events: None, obstacle: None });
        self.pod.request(ORDER, &self.order).await;
    }

    pub(super) async fn reports(&self, what: &str, condition: impl Fn(&Report) -> bool) -> Report {
        standby(&self.pod.reports(what, |report| condition(&standby(report))).await)
    }

    pub(super) async fn begin_copy(&mut self) {
        self.pod.reaches(protocol::Phase::Waiting).await;
        self.enter(Phase::Copying).await;
        self.pod.request(COPY, &self.order).await;
    }

    /// Waits for the end of the copy, and until the server follows the source.
    pub(super) async fn follow(&mut self) {
        let failure = |report: &protocol::Report| standby(report).obstacle.filter(|it| it.reason == Reason::CopyFailed);
        let copied = |it: &protocol::Report| it.phase == protocol::Phase::Running || failure(it).is_some();
        assert_eq!(failure(&self.pod.reports("the end of the copy", copied).await), None);
        self.enter(Phase::Standby).await;
        self.reports("replication", |it| it.current_us.is_some()).await;
    }

    pub(super) async fn copy(&mut self) {
        self.begin_copy().await;
        self.follow().await;
    }

    /// Checks that the promotion waits for a reason that contains `text`, and that time alone does not change that.
    pub(super) async fn waits_for(&self, text: &str) {
        let has_reason = |it: &Report| it.waits_for.as_ref().is_some_and(|why| why.contains(text));
        let first = self.reports(text, |it| it.finished || has_reason(it)).await;
        sleep(QUIET).await;
        let later = self.reports("a report", |_| true).await;
        assert!(!first.finished && !later.finished && has_reason(&later), "{later:?}");
    }

    /// Waits until the server may become writable, and checks that `query` has the same value as on the source.
    pub(super) async fn finishes_with_equal(&self, query: &str) {
        self.reports("the end of the import", |it| it.finished).await;
        assert_eq!(self.pod.sql(query).await, self.source.value(query).await.unwrap());
    }
}
