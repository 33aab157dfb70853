//! Starts, stops and removes the temporary channel of a source test.

use std::{
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use tokio::time::Instant;

use super::{
    context::{ActionContext, Failed, refused},
    remaining_ms,
};
use crate::{
    dialect::change::{self, Threads},
    session::Session,
};
use baton_core::model::{
    id::ServerAddr,
    observation::{FailureKind, SourceTest},
};

/// Time for which Baton waits for a test to stop. The server finishes the statement without its client.
const STOP_WAIT: Duration = Duration::from_millis(100);

impl ActionContext<'_> {
    pub(super) async fn start_source_test(&mut self, source: &ServerAddr) -> Result<(), Failed> {
        let source = &self.inventory().scope.replication_address(source).clone();
        let text = change::start_source_test(self.version(), source, RandomState::new().hash_one(source));
        self.execute("the start of a source test", &text).await
    }

    /// Stops the test in a separate session, because a session that does not wait for a response cannot be reused.
    pub(super) async fn stop_source_test(&mut self) -> Result<(), Failed> {
        let (label, budget_ms) = ("the stop of a source test", remaining_ms(self.until).min(self.options.connect_ms));
        let connecting = Session::connect(self.addr, self.options, &self.slot.known, "baton/act", budget_ms);
        let mut session = connecting.await.map_err(Failed::Writer)?;
        let until = self.until.min(Instant::now() + STOP_WAIT);
        match session.change(label, &self.stop_test_statement(), until).await {
            Err(error) if error.kind == FailureKind::Silent => Ok(()),
            Err(error) => Err(refused(label, error)),
            Ok(()) => {
                session.close().await;
                Ok(())
            }
        }
    }

    pub(super) async fn remove_source_test(&mut self) -> Result<(), Failed> {
        if self.quick_probe().await?.setup.source_test.is_none() {
            return Ok(());
        }
        let reset = change::reset_replica(self.version(), SourceTest::CHANNEL);
        self.execute("the removal of a source test", &format!("{}; {reset}", self.stop_test_statement())).await
    }

    fn stop_test_statement(&self) -> String {
        change::stop(self.version(), Threads::Both, Some(&[SourceTest::CHANNEL.to_owned()]))
    }
}
