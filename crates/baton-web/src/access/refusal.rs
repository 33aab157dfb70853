//! HTTP responses for requests that the access check refuses. They do not reveal which part of the credentials was
//! wrong.

use std::time::Duration;

use axum::{
    http::{
        HeaderValue, StatusCode,
        header::{RETRY_AFTER, WWW_AUTHENTICATE},
    },
    response::{IntoResponse, Response},
};

use crate::orchestrator;

/// `WWW-Authenticate` challenge that makes a browser prompt for a user name and password.
const PASSWORD: HeaderValue = HeaderValue::from_static(r#"Basic realm="Baton", charset="UTF-8""#);

/// Reason why the access check refuses an HTTP request.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The credentials are missing or wrong (401). Other credentials might succeed.
    Unauthenticated(&'static str),
    /// There were too many failed logins (429). Holds the time until the client may retry.
    RateLimited(Duration),
    /// The request is not permitted (403).
    Forbidden(String),
    /// The request cannot be checked or handled at the moment (503).
    Unavailable(&'static str),
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let (status, header, message) = match self {
            Self::Unauthenticated(why) => {
                (StatusCode::UNAUTHORIZED, Some((WWW_AUTHENTICATE, PASSWORD)), why.to_owned())
            }
            Self::RateLimited(left) => {
                let seconds = left.as_secs() + 1;
                let message = format!("too many failed logins; try again in {seconds}s");
                (StatusCode::TOO_MANY_REQUESTS, Some((RETRY_AFTER, seconds.into())), message)
            }
            Self::Forbidden(why) => (StatusCode::FORBIDDEN, None, why),
            Self::Unavailable(why) => (StatusCode::SERVICE_UNAVAILABLE, None, why.to_owned()),
        };
        let mut response = orchestrator::refused(status, message);
        response.headers_mut().extend(header);
        response
    }
}
