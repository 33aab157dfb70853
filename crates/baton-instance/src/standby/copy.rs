//! Creates the first server of a standby: from the source's repository if that works, and otherwise by a clone.

use baton_backup::{
    Error, histories,
    plan::Target,
    protocol::{RestoreOrder, RestoreRequest},
    repository::Repository,
    standby::{Archive, Order, archive},
};
use baton_core::instances::{
    cause::{Cause, Problem},
    protocol::{Accounts, CloneRequest},
    settings::Config,
};

use super::super::{
    clone,
    manager::Manager,
    offline::Offline,
    options,
    provision::CLONE,
    restore::{Restorer, replace_accounts},
    scratch::Scratch,
};

/// Copies the source into the volume's `clone` directory, and returns the options that the data inherits.
pub(in super::super) async fn run(
    manager: &Manager,
    scratch: &mut Scratch,
    restorer: &mut Restorer,
    order: &Order,
) -> Result<Config, Problem> {
    let accounts = Accounts { ensure: order.accounts.clone(), drop: Vec::new() };
    if let Some(source) = order.import.as_ref().zip(order.server.as_ref()) {
        if let Some(own) = &order.own_backups {
            let checked = Box::pin(histories::require_latest(own, None)).await;
            checked.map_err(|error| Problem::new(Cause::ImportFailed, error.message))?;
        }
        return Box::pin(super::import::copy(manager, scratch, source, &accounts)).await;
    }
    let restored = match &order.repository {
        Some(archive) => Box::pin(restore(manager, scratch, restorer, archive, &accounts)).await,
        None => Err(Problem::new(Cause::InvalidSpec, "the source has neither a repository nor a server")),
    };
    match (restored, &order.server) {
        // A restore that has begun to download has stopped the scratch server, which a clone needs.
        (Err(_), Some(server)) if scratch.process.is_running() => {
            Box::pin(clone(manager, scratch, server, &accounts)).await
        }
        (restored, _) => restored,
    }
}

async fn restore(
    manager: &Manager,
    scratch: &mut Scratch,
    restorer: &mut Restorer,
    archive: &Archive,
    accounts: &Accounts,
) -> Result<Config, Problem> {
    let failed = |why: String| Problem::new(Cause::RestoreFailed, format!("failed to copy the source: {why}"));
    let found = async { archive::find(&Repository::open(&archive.settings)?, archive).await };
    let history = Some(Box::pin(found).await.map_err(|error| failed(error.message))?.id);
    let (repository, accounts) = (archive.settings.clone(), accounts.clone());
    let request = RestoreRequest { repository, history, target: Target::Latest, accounts };
    let order = RestoreOrder {
        request,
        requested: None,
        skip: <_>::default(),
        automatic: None,
        standby: true,
        own_backups: None,
    };
    let outcome = Box::pin(restorer.run(manager, scratch, &order)).await?;
    outcome.map(|outcome| outcome.inherited).ok_or_else(|| failed("it has no backup".to_owned()))
}

async fn clone(
    manager: &Manager,
    scratch: &mut Scratch,
    server: &CloneRequest,
    accounts: &Accounts,
) -> Result<Config, Problem> {
    manager.progress.step("cloning the source");
    let cloned = Box::pin(clone::run(manager, scratch, server, clone::Limits { balanced: true, ..CLONE })).await;
    // The next scratch server deletes a partial clone.
    scratch.process.kill().await;
    let finished = async {
        let inherited = cloned.map_err(|failure| failure.problem)?;
        let finish = async {
            let mut server =
                Box::pin(Offline::start(manager, &options::merge(&inherited, &manager.effective_config()))).await?;
            replace_accounts(&mut server, accounts).await?;
            server.shut_down().await
        };
        let failed = |error: Error| Problem::new(Cause::CloneFailed, format!("failed to prepare the clone: {error}"));
        Box::pin(finish).await.map(|()| inherited.clone()).map_err(failed)
    };
    let result = Box::pin(finished).await;
    manager.progress.clear();
    result
}
