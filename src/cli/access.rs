//! Flags for the orchestrator-compatible API and the web page: address, authentication and TLS.
//!
//! Secrets are read from files and never passed as arguments.

use std::{net::SocketAddr, path::PathBuf};

use crate::http::{
    access::{Method, Settings, WriteAccess, proxy::Proxies, tls::Files},
    orchestrator::timestamps::Timestamps,
};

/// Authentication method of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
enum Authentication {
    /// No authentication. Allowed only on a loopback address.
    None,
    /// HTTP basic authentication against the file in --api-users.
    Basic,
    /// A trusted reverse proxy names the user in a header.
    Proxy,
    /// Kubernetes bearer token, authorized by RBAC.
    Token,
    /// TLS client certificate, whose common name is the user.
    Certificate,
}

/// Format of the timestamps in the API's responses.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
#[value(rename_all = "PascalCase")]
enum TimestampFormat {
    /// RFC 3339 for the times of a recovery and the end of a downtime, and MySQL's format elsewhere.
    Mixed,
    /// MySQL's format (2026-01-02 03:04:05), like orchestrator with a MySQL backend.
    Mysql,
    /// RFC 3339 (2026-01-02T03:04:05Z), like orchestrator with a SQLite backend.
    Rfc3339,
}

/// Flags for the API's address, authentication and TLS.
#[derive(Debug, clap::Args)]
pub(super) struct Access {
    /// Listen address for the orchestrator-compatible API and the web page.
    #[arg(long, env = "BATON_API_ADDRESS", default_value = "127.0.0.1:3000")]
    api_address: SocketAddr,
    /// Additional path prefix under which the API and the web page are served, like orchestrator's URLPrefix.
    #[arg(long, env = "BATON_API_PREFIX", default_value = "")]
    api_prefix: String,
    /// Format of the timestamps in API responses.
    #[arg(long, env = "BATON_API_TIMESTAMPS", default_value = "Mixed", ignore_case = true)]
    api_timestamps: TimestampFormat,
    /// Authentication method for the API and the web page. None requires a loopback --api-address.
    #[arg(long, env = "BATON_API_AUTHENTICATION", default_value = "None", ignore_case = true)]
    api_authentication: Authentication,
    /// File with users and bcrypt password hashes, as written by `htpasswd -B`. Required for Basic authentication.
    #[arg(long, env = "BATON_API_USERS")]
    api_users: Option<PathBuf>,
    /// Comma-separated trusted proxies: IP addresses, CIDR networks or common names of client certificates. Required
    /// for Proxy authentication.
    #[arg(long, env = "BATON_API_PROXIES", value_delimiter = ',')]
    api_proxies: Vec<String>,
    /// Header that contains the user name, for Proxy authentication.
    #[arg(long, env = "BATON_API_USER_HEADER", default_value = "X-Forwarded-User")]
    api_user_header: String,
    /// Header that contains the user's comma-separated groups, for Proxy authentication.
    #[arg(long, env = "BATON_API_GROUPS_HEADER", default_value = "X-Forwarded-Groups")]
    api_groups_header: String,
    /// Comma-separated users with write access, or * for all. Other users can only read. With Token authentication,
    /// Kubernetes RBAC decides instead.
    #[arg(long, env = "BATON_API_POWER_USERS", value_delimiter = ',')]
    api_power_users: Vec<String>,
    /// Comma-separated groups with write access, for Proxy authentication.
    #[arg(long, env = "BATON_API_POWER_GROUPS", value_delimiter = ',')]
    api_power_groups: Vec<String>,
    /// Directory with tls.crt and tls.key. Enables TLS for the API. The files are reloaded when they change.
    #[arg(long, env = "BATON_API_TLS")]
    api_tls: Option<PathBuf>,
    /// File with the CA certificates that sign client certificates. A client certificate's common name is the user
    /// name. Requires --api-tls.
    #[arg(long, env = "BATON_API_CLIENT_CA")]
    api_client_ca: Option<PathBuf>,
}

/// Drops empty entries, so that an environment variable set to an empty string counts as unset.
fn non_empty(texts: Vec<String>) -> Vec<String> {
    texts.into_iter().filter(|text| !text.is_empty()).collect()
}

impl Access {
    /// Validates the flags and converts them to API settings.
    ///
    /// # Errors
    /// A message for the user if a value is invalid or the flags are inconsistent.
    pub(super) fn settings(self) -> Result<Settings, String> {
        let address = self.api_address;
        let header = |text: String| {
            text.parse().map_err(|_| {
                format!("{text:?} is not a valid HTTP header name; check --api-user-header and --api-groups-header")
            })
        };
        let method = match self.api_authentication {
            Authentication::None if !address.ip().is_loopback() => {
                return Err(format!(
                    "refusing to serve the API on {address} without authentication; set \
                     --api-authentication, or use a loopback --api-address"
                ));
            }
            Authentication::None => Method::None,
            Authentication::Basic => {
                Method::Basic(self.api_users.ok_or("--api-authentication Basic requires --api-users")?)
            }
            Authentication::Proxy => {
                let from: Result<Vec<_>, String> =
                    non_empty(self.api_proxies).iter().map(|proxy| proxy.parse()).collect();
                let from = from.map_err(|error| format!("invalid --api-proxies: {error}"))?;
                if from.is_empty() {
                    return Err("--api-authentication Proxy requires --api-proxies, because any client could forge \
                         the user header"
                        .to_owned());
                }
                Method::Proxy(Proxies {
                    from,
                    user: header(self.api_user_header)?,
                    groups: header(self.api_groups_header)?,
                })
            }
            Authentication::Token => Method::Token,
            Authentication::Certificate if self.api_client_ca.is_none() => {
                return Err("--api-authentication Certificate requires --api-client-ca".to_owned());
            }
            Authentication::Certificate => Method::Certificate,
        };
        let tls = match (self.api_tls, self.api_client_ca) {
            (Some(folder), client_ca) => Some(Files { folder, client_ca }),
            (None, Some(_)) => return Err("--api-client-ca requires --api-tls".to_owned()),
            (None, None) => None,
        };
        let power = WriteAccess { users: non_empty(self.api_power_users), groups: non_empty(self.api_power_groups) };
        let timestamps = match self.api_timestamps {
            TimestampFormat::Mixed => Timestamps::Mixed,
            TimestampFormat::Mysql => Timestamps::Mysql,
            TimestampFormat::Rfc3339 => Timestamps::Rfc3339,
        };
        Ok(Settings { address, prefix: self.api_prefix, method, power, tls, timestamps })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        access: Access,
    }

    fn settings(line: &str) -> Result<Settings, String> {
        let words = std::iter::once("baton").chain(line.split_whitespace());
        Line::try_parse_from(words).unwrap().access.settings()
    }

    #[test]
    fn non_loopback_address_requires_complete_authentication_flags() {
        assert!(matches!(settings("").unwrap().method, Method::None));
        let open = "--api-address 0.0.0.0:3000";
        for (line, expected) in [
            (open.to_owned(), "without authentication"),
            (format!("{open} --api-authentication Basic"), "--api-users"),
            (format!("{open} --api-authentication Proxy"), "--api-proxies"),
            (format!("{open} --api-authentication Proxy --api-proxies=,"), "--api-proxies"),
            (format!("{open} --api-authentication Proxy --api-proxies=10.0.0.0/33"), "expected an IP address"),
            (format!("{open} --api-authentication Certificate --api-tls /tls"), "--api-client-ca"),
            (format!("{open} --api-authentication Certificate --api-client-ca /ca.crt"), "--api-tls"),
        ] {
            let error = settings(&line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
        let proxy = settings(&format!("{open} --api-authentication proxy --api-proxies 10.0.0.0/8,ingress")).unwrap();
        assert!(matches!(proxy.method, Method::Proxy(proxies) if proxies.from.len() == 2));
        assert!(settings(&format!("{open} --api-authentication Token")).is_ok());
    }
}
