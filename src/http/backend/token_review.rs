//! Authorizes API clients that present a Kubernetes token. A client may read or make changes through the API if
//! Kubernetes RBAC allows it the same in the watched namespaces.

use futures::future::BoxFuture;
use kube::Client;
use secrecy::SecretString;

use crate::{
    http::access::tokens::{Holder, Reviews},
    k8s::{
        deadline::CallError,
        reviews::{self, CHANGING, READING},
    },
};

/// Reviews tokens with the API server. An empty `namespaces` means all namespaces.
pub(crate) struct Reviewer {
    pub(crate) client: Client,
    pub(crate) namespaces: Vec<String>,
}

impl Reviewer {
    async fn holder(&self, token: &SecretString) -> Result<Option<Holder>, CallError> {
        let Some(user) = reviews::token_user(&self.client, token).await? else { return Ok(None) };
        let reads = reviews::is_allowed(&self.client, &user, &self.namespaces, READING).await?;
        let changes = reads && reviews::is_allowed(&self.client, &user, &self.namespaces, CHANGING).await?;
        Ok(Some(Holder { name: user.username.unwrap_or_default(), reads, changes }))
    }
}

impl Reviews for Reviewer {
    fn review<'a>(&'a self, token: &'a SecretString) -> BoxFuture<'a, Result<Option<Holder>, String>> {
        Box::pin(async move { self.holder(token).await.map_err(|error| error.to_string()) })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::api_server::ApiServer;

    #[tokio::test]
    async fn write_access_requires_read_access() {
        for (verbs, reads, changes) in
            [("get patch create", true, true), ("get create", true, false), ("patch create", false, false)]
        {
            let server = ApiServer::new();
            server.set_reviewer(move |review| match review["spec"]["resourceAttributes"]["verb"].as_str() {
                Some(verb) => json!({ "allowed": verbs.contains(verb) }),
                None => json!({ "authenticated": true, "user": { "username": "ann" } }),
            });
            let reviewer = Reviewer { client: server.client(), namespaces: Vec::new() };
            let holder = reviewer.review(&"token".into()).await.unwrap();
            assert_eq!(holder, Some(Holder { name: "ann".to_owned(), reads, changes }), "{verbs}");
        }
    }
}
