//! Reads the passwords with which a proxy can move connections that do not use TLS.

use std::sync::Arc;

use baton_proxy::control::Account;
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt, core::DeserializeGuard};
use secrecy::ExposeSecret;

use crate::{
    controllers::routing::RouteContext,
    core::instances::protocol::Password,
    k8s::{
        cache,
        deadline::{CallError, call},
        secrets::{SecretError, fetch},
    },
    v1alpha1::MysqlUser,
};

/// Largest number of `MysqlUser` objects whose passwords are read.
const USERS_MAX: usize = 1000;
/// Largest size of a user name and its password, in bytes.
const ACCOUNT_MAX: usize = 1024;
/// Number of Secrets that are read at the same time.
const CONCURRENCY: usize = 8;

/// A Secret with a password.
struct Source {
    secret: String,
    /// The user name, if it is not in the Secret.
    user: Option<String>,
    /// Whether the cluster's spec names the Secret. A `MysqlUser` reports the problems of its own.
    is_listed: bool,
}

/// Returns the accounts, and the first problem. While the API server fails, the accounts from `before` stay.
pub(super) async fn read(context: &RouteContext, before: Vec<Account>) -> (Vec<Account>, Option<String>) {
    let desired = Arc::clone(&context.desired.borrow());
    let Some(proxy) = &desired.routes.proxy else { return (Vec::new(), None) };
    let Ok(mut sources) = users(context).await else { return (before, None) };
    let named = |is_listed| move |name: &String| Source { secret: name.clone(), user: None, is_listed };
    sources.extend(proxy.settings.account_secret_names.iter().map(named(true)));
    sources.extend(proxy.admin_secret.iter().map(named(false)));
    let api: Api<Secret> = Api::namespaced(context.shared.low_priority_client.clone(), &context.key.namespace);
    let reads = Vec::from_iter(sources.iter().map(|source| account(&api, source)));
    let results: Vec<_> = stream::iter(reads).buffered(CONCURRENCY).collect().await;
    let (mut accounts, mut problem) = (Vec::new(), None);
    for (source, result) in sources.iter().zip(results) {
        match result {
            Ok(account) => accounts.push(account),
            Err(error) if error.category() == crate::core::report::reason::Reason::ApiUnavailable.name() => {
                return (before, None);
            }
            Err(error) => problem = problem.or(source.is_listed.then(|| error.to_string())),
        }
    }
    (accounts, problem)
}

async fn users(context: &RouteContext) -> Result<Vec<Source>, CallError> {
    if !context.shared.proxies.as_ref().is_some_and(|proxies| proxies.reads_users) {
        return Ok(Vec::new());
    }
    let client = context.shared.low_priority_client.clone();
    let api: Api<DeserializeGuard<MysqlUser>> = Api::namespaced(client, &context.key.namespace);
    let all = call("list the MysqlUsers", Box::pin(cache::list(&api))).await?;
    let own =
        all.into_iter().filter_map(|guard| guard.0.ok()).filter(|user| user.spec.cluster_name == context.key.name);
    let source = |user: MysqlUser| {
        let [secret, name] = [&user.spec.secret_name, &user.spec.name].map(|it| it.clone().unwrap_or(user.name_any()));
        Source { secret, user: Some(name), is_listed: false }
    };
    Ok(own.take(USERS_MAX).map(source).collect())
}

async fn account(api: &Api<Secret>, source: &Source) -> Result<Account, SecretError> {
    let secret = fetch(api, &source.secret).await?.only(&["username", "password"], ACCOUNT_MAX)?;
    let text = |key| secret.text(key).map(|text| text.expose_secret().trim_end_matches(['\r', '\n']).to_owned());
    Ok(Account {
        user: source.user.clone().map_or_else(|| text("username"), Ok)?,
        password: Password(text("password")?),
    })
}
