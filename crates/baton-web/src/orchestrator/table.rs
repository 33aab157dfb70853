//! The route table of the API, with a summary and response type for each call. Both the router and the OpenAPI
//! [description](crate::openapi) are built from it, so they always have the same calls.

use axum::{Router, http::Method, routing::MethodRouter};
use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::{Backend, paths::PREFIX, success};
use crate::access::rules;

/// Function that generates the JSON schema of a type.
type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

/// Format of a call's successful response.
#[derive(Debug, Clone, Copy)]
pub enum ResponseFormat {
    /// The value itself, without an envelope.
    Plain(SchemaFn),
    /// The value in the `Details` field of an envelope.
    Wrapped(SchemaFn),
    /// The API call is unsupported and always fails with an explanation.
    Refused,
}

/// Description of one API call.
#[derive(Debug, Clone)]
pub struct Call {
    /// Path below `/api`, with parameter names in braces.
    pub path: String,
    /// Names of the query parameters.
    pub asked: Vec<String>,
    /// One-line summary.
    pub about: String,
    /// Response format.
    pub answer: ResponseFormat,
}

/// A set of HTTP routes, with the description of each API call.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) router: Router<Backend>,
    pub(super) calls: Vec<Call>,
}

impl Table {
    /// Adds a call that responds with a `T`. After a `?`, `path` may list the names of query parameters, separated by
    /// `&`.
    pub(super) fn plain<T: JsonSchema>(self, path: &str, about: &str, handler: MethodRouter<Backend>) -> Self {
        self.call(path, about, ResponseFormat::Plain(SchemaGenerator::subschema_for::<T>), handler)
    }

    /// Adds a call that responds with a `T` in an envelope.
    pub(super) fn wrapped<T: JsonSchema>(self, path: &str, about: &str, handler: MethodRouter<Backend>) -> Self {
        self.call(path, about, ResponseFormat::Wrapped(SchemaGenerator::subschema_for::<T>), handler)
    }

    /// Adds an unsupported API call to the route table.
    pub(super) fn refused(self, path: &str, about: &str, handler: MethodRouter<Backend>) -> Self {
        self.call(path, about, ResponseFormat::Refused, handler)
    }

    fn call(mut self, path: &str, about: &str, answer: ResponseFormat, handler: MethodRouter<Backend>) -> Self {
        let (path, asked) = path.split_once('?').unwrap_or((path, ""));
        let asked = asked.split('&').filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let changes = rules::is_write(&Method::GET, &format!("{}{path}", PREFIX.trim_end_matches('/')));
        // axum would run the GET handler for a HEAD request. Clients expect HEAD to have no side effects, so write
        // calls get a HEAD handler that does nothing.
        let safe = !changes || matches!(answer, ResponseFormat::Refused);
        let handler = if safe { handler } else { handler.head(async || success("", ())) };
        self.calls.push(Call { path: path.to_owned(), asked, about: about.to_owned(), answer });
        Self { router: self.router.route(path, handler), ..self }
    }

    /// Adds the API calls of the route table `other`.
    pub(super) fn merge(mut self, other: Self) -> Self {
        self.calls.extend(other.calls);
        Self { router: self.router.merge(other.router), ..self }
    }
}
