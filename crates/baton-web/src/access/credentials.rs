//! Parsing of the credentials that a client sends.

use axum::http::{HeaderMap, header::AUTHORIZATION};
use data_encoding::BASE64;
use secrecy::SecretString;

/// Credentials from the `Authorization` header.
#[derive(Debug)]
pub(super) enum Credentials {
    /// The `Authorization` header is missing or malformed, or uses an unsupported scheme.
    Nothing,
    /// User name and password of the `Basic` scheme.
    Password(String, SecretString),
    /// Token of the `Bearer` scheme.
    Token(SecretString),
}

impl Credentials {
    pub(super) fn with(headers: &HeaderMap) -> Self {
        let header = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
        match header {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Self::Token(token.trim().into()),
            Some((scheme, pair)) if scheme.eq_ignore_ascii_case("basic") => Self::pair(pair).unwrap_or(Self::Nothing),
            _ => Self::Nothing,
        }
    }

    fn pair(text: &str) -> Option<Self> {
        let pair = String::from_utf8(BASE64.decode(text.trim().as_bytes()).ok()?).ok()?;
        let (name, password) = pair.split_once(':')?;
        Some(Self::Password(name.to_owned(), password.into()))
    }

    /// Returns the Kubernetes token. A Basic password also counts as a token, because browsers and
    /// `orchestrator-client` cannot send a bearer token.
    pub(super) fn token(self) -> Option<SecretString> {
        match self {
            Self::Token(token) | Self::Password(_, token) => Some(token),
            Self::Nothing => None,
        }
    }
}
