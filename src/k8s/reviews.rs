//! Authenticates the bearer token of an HTTP caller, and checks that user's permissions on Baton's resources. The
//! operator needs permission to create TokenReviews and SubjectAccessReviews.

use std::future::ready;

use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::{
    authentication::v1::{TokenReview, TokenReviewSpec, UserInfo},
    authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
};
use kube::{Api, Client, api::PostParams};
use secrecy::{ExposeSecret, SecretString};

use super::deadline::{CallError, call};
use crate::v1alpha1::GROUP;

/// Permissions (verb and resource) that a user needs to read clusters.
pub const READING: &[(&str, &str)] = &[("get", "mysqlclusters")];
/// Permissions that a user needs to change clusters. They cover the objects through which changes are requested.
pub const CHANGING: &[(&str, &str)] = &[
    ("patch", "mysqlclusters"),
    ("create", "mysqlswitchovers"),
    ("create", "mysqlfailovers"),
    ("create", "mysqloperations"),
];
/// Maximum number of concurrent SubjectAccessReviews for one check.
const CONCURRENT_REVIEWS: usize = 8;

/// Returns the user to whom `token` belongs, or `None` if the API server does not accept the token.
pub async fn token_user(client: &Client, token: &SecretString) -> Result<Option<UserInfo>, CallError> {
    let spec = TokenReviewSpec { token: token.expose_secret().to_owned(), audiences: None };
    let review = TokenReview { spec, ..TokenReview::default() };
    let api: Api<TokenReview> = Api::all(client.clone());
    let status = call("create a TokenReview", api.create(&PostParams::default(), &review)).await?.status;
    Ok(status.filter(|status| status.authenticated == Some(true)).and_then(|status| status.user))
}

/// Checks whether `user` has all `rights` (verb and resource) in each of `namespaces`. An empty list requires the
/// rights cluster-wide.
pub async fn is_allowed(
    client: &Client,
    user: &UserInfo,
    namespaces: &[String],
    rights: &[(&str, &str)],
) -> Result<bool, CallError> {
    let everywhere = [String::new()];
    let namespaces = if namespaces.is_empty() { &everywhere } else { namespaces };
    let requests =
        namespaces.iter().flat_map(|namespace| rights.iter().map(move |right| review(user, namespace, *right)));
    let api: Api<SubjectAccessReview> = Api::all(client.clone());
    let results = stream::iter(requests.collect::<Vec<_>>()).map(|review| {
        let api = api.clone();
        async move {
            let response = call("create a SubjectAccessReview", api.create(&PostParams::default(), &review)).await?;
            Ok(response.status.is_some_and(|status| status.allowed))
        }
    });
    results.buffer_unordered(CONCURRENT_REVIEWS).try_all(ready).await
}

fn review(user: &UserInfo, namespace: &str, (verb, resource): (&str, &str)) -> SubjectAccessReview {
    let attributes = ResourceAttributes {
        group: Some(GROUP.to_owned()),
        resource: Some(resource.to_owned()),
        verb: Some(verb.to_owned()),
        namespace: Some(namespace.to_owned()),
        ..ResourceAttributes::default()
    };
    let spec = SubjectAccessReviewSpec {
        user: user.username.clone(),
        groups: user.groups.clone(),
        uid: user.uid.clone(),
        extra: user.extra.clone(),
        resource_attributes: Some(attributes),
        non_resource_attributes: None,
    };
    SubjectAccessReview { spec, ..SubjectAccessReview::default() }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::api_server::ApiServer;

    /// Returns an API server on which `ann` can read clusters in all namespaces, and change them only in `prod`.
    fn server() -> ApiServer {
        let server = ApiServer::new();
        server.set_reviewer(|review| {
            let spec = &review["spec"];
            if let Some(token) = spec.get("token") {
                let user = json!({ "username": "ann", "groups": ["dba"] });
                return if token == "hers" { json!({ "authenticated": true, "user": user }) } else { json!({}) };
            }
            let attributes = &spec["resourceAttributes"];
            let hers = spec["user"] == "ann" && spec["groups"] == json!(["dba"]) && attributes["group"] == GROUP;
            json!({ "allowed": hers && (attributes["verb"] == "get" || attributes["namespace"] == "prod") })
        });
        server
    }

    #[tokio::test]
    async fn token_is_resolved_to_a_user_whose_permissions_are_checked() {
        let (server, token) = (server(), |text: &str| SecretString::from(text.to_owned()));
        let client = server.client();
        assert_eq!(token_user(&client, &token("stolen")).await.unwrap(), None);
        let ann = token_user(&client, &token("hers")).await.unwrap().unwrap();
        for (namespaces, reads, changes) in
            [(&[][..], true, false), (&["prod"], true, true), (&["prod", "test"], true, false)]
        {
            let namespaces: Vec<String> = namespaces.iter().map(|name| (*name).to_owned()).collect();
            let may = async |rights| is_allowed(&client, &ann, &namespaces, rights).await.unwrap();
            assert_eq!((may(READING).await, may(CHANGING).await), (reads, changes), "{namespaces:?}");
        }
        server.set_reviewer(|_| Value::Null);
        assert!(!is_allowed(&client, &ann, &[], READING).await.unwrap(), "a review without a status denies access");
    }
}
