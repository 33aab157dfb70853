//! `baton hook`: the commands that the Jobs of `http`, `sql` and `dns` hooks run. The Jobs pass all settings in
//! environment variables, so that no secret appears in the process list.

use std::{collections::BTreeMap, env, fs, io::Write, path::Path, process::ExitCode, time::Duration};

use clap::{Args, Subcommand};
use secrecy::SecretString;

use super::fail;
use crate::{
    controllers::routing::clients::dns::{DnsRoute, Key},
    core::{
        failover::hook::variables::NAMES,
        model::id::ServerAddr,
        report::redact::{header_secrets, redact, unlike_user},
    },
    http_client::{self, Request},
    mysql::{
        error::SessionError,
        options::{Account, Pem},
        statement::Database,
    },
};

/// Key in an `http` hook's Secret that holds the CA for verifying the server. All other keys are sent as headers.
const CA: &str = "ca.crt";
/// Path of the container's termination message. Kubernetes copies the file to the pod's status, and Baton copies it
/// from there to the hook run's status in the MysqlFailover record.
const TERMINATION_LOG: &str = "/dev/termination-log";

#[derive(Debug, Subcommand)]
pub(super) enum Hook {
    /// Send an HTTP request.
    ///
    /// $(NAME) in the URL, headers and body is replaced by the hook variable NAME (see docs/hook-variables.md).
    Http(Http),
    /// Run an SQL statement.
    ///
    /// Set the MySQL account in BATON_SQL_USERNAME and BATON_SQL_PASSWORD.
    Sql(Sql),
    /// Point a DNS name at the new primary by dynamic update (RFC 2136).
    ///
    /// To sign the update with TSIG, set BATON_DNS_KEY_NAME, BATON_DNS_KEY_ALGORITHM and BATON_DNS_KEY_SECRET.
    Dns(Dns),
}

#[derive(Debug, Args)]
pub(super) struct Limit {
    /// Time limit for the hook, in seconds.
    #[arg(long, env = "BATON_TIMEOUT_SECONDS", default_value = "60")]
    timeout_seconds: u64,
}

/// Arguments of `baton hook http`.
#[derive(Debug, Args)]
pub(super) struct Http {
    /// URL of the request.
    #[arg(long, env = "BATON_HTTP_URL")]
    url: String,
    /// HTTP method.
    #[arg(long, env = "BATON_HTTP_METHOD", default_value = "POST")]
    method: String,
    /// Request headers, as a JSON object.
    #[arg(long, env = "BATON_HTTP_HEADERS", default_value = "{}")]
    headers: String,
    /// Request body. Default: all hook variables as JSON, or no body for GET.
    #[arg(long, env = "BATON_HTTP_BODY")]
    body: Option<String>,
    /// Directory with one file per additional header, such as a mounted Secret. The file ca.crt is not sent: it holds
    /// the CA to trust.
    #[arg(long, env = "BATON_HTTP_SECRET")]
    secret: Option<std::path::PathBuf>,
    #[command(flatten)]
    limit: Limit,
}

/// Arguments of `baton hook sql`.
#[derive(Debug, Args)]
pub(super) struct Sql {
    /// Host name or IP address of the MySQL server.
    #[arg(long, env = "BATON_SQL_HOST")]
    host: String,
    /// Port of the MySQL server.
    #[arg(long, env = "BATON_SQL_PORT", default_value = "3306", value_parser = port)]
    port: u16,
    /// Default database for the statement.
    #[arg(long, env = "BATON_SQL_DATABASE")]
    database: Option<String>,
    /// SQL statement, with a ? placeholder for each parameter.
    #[arg(long, env = "BATON_SQL_STATEMENT")]
    statement: String,
    /// Comma-separated hook variables to bind to the ? placeholders, in order (see docs/hook-variables.md).
    #[arg(long, env = "BATON_SQL_PARAMS", value_delimiter = ',')]
    params: Vec<String>,
    #[command(flatten)]
    limit: Limit,
}

/// Arguments of `baton hook dns`.
#[derive(Debug, Args)]
pub(super) struct Dns {
    /// Address of the DNS server, as host:port.
    #[arg(long, env = "BATON_DNS_SERVER")]
    server: String,
    /// DNS zone to update.
    #[arg(long, env = "BATON_DNS_ZONE")]
    zone: String,
    /// DNS name to point at the new primary.
    #[arg(long, env = "BATON_DNS_NAME")]
    name: String,
    /// TTL of the DNS record, in seconds.
    #[arg(long, env = "BATON_DNS_TTL_SECONDS", default_value = "5")]
    ttl_seconds: u32,
    /// Address of the new primary, as host:port. Only the host is used.
    #[arg(long, env = "BATON_NEW_PRIMARY")]
    to: ServerAddr,
    /// Epoch of the new primary. The name is not changed if it already points at the primary of a later epoch.
    #[arg(long, env = "BATON_EPOCH")]
    epoch: u64,
    #[command(flatten)]
    limit: Limit,
}

pub(super) fn run(hook: Hook) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error.to_string(), 1),
    };
    let outcome = runtime.block_on(async {
        match hook {
            Hook::Http(http) => send(http).await,
            Hook::Sql(sql) => execute(sql).await,
            Hook::Dns(dns) => update_dns(dns).await,
        }
    });
    report(&outcome, Path::new(TERMINATION_LOG))
}

/// Prints the hook's result and returns the exit code. A success is also written to the termination log. A failure is
/// not, because Kubernetes then uses the end of the container's log as the termination message.
fn report(outcome: &Result<String, String>, termination_log: &Path) -> ExitCode {
    match outcome {
        Ok(message) => {
            super::print_line(message);
            // The file exists only inside a Kubernetes container. Do not create it elsewhere.
            let file = fs::OpenOptions::new().write(true).truncate(true).open(termination_log);
            let _ignored = file.and_then(|mut file| file.write_all(message.as_bytes()));
            ExitCode::SUCCESS
        }
        Err(error) => fail(error, 1),
    }
}

/// Reads the hook variables from the environment. Other environment variables may hold secrets and must not reach a
/// request or statement.
fn variables() -> BTreeMap<String, String> {
    NAMES.iter().map(|name| ((*name).to_owned(), env::var(name).unwrap_or_default())).collect()
}

async fn send(args: Http) -> Result<String, String> {
    let headers = serde_json::from_str(&args.headers)
        .map_err(|error| format!("BATON_HTTP_HEADERS is not a JSON object of strings: {error}"))?;
    let mut secret_headers = args.secret.as_deref().map(read_secret_dir).transpose()?.unwrap_or_default();
    let request = Request {
        url: args.url,
        method: args.method,
        headers,
        ca: secret_headers.remove(CA).map(String::into_bytes),
        secret_headers,
        body: args.body,
        timeout: Duration::from_secs(args.limit.timeout_seconds),
    };
    // An error page from the server may quote the request's headers, so their secret values must be redacted.
    let secrets = request.secret_headers.values().flat_map(|value| header_secrets(value));
    let status = http_client::send(&request, &variables()).await.map_err(|error| redact(&error, secrets))?;
    Ok(format!("the server responded with HTTP {status}"))
}

/// Reads a mounted Secret into a map from file name to content. Skips names that start with a dot, which are internal
/// to the Kubernetes volume.
fn read_secret_dir(folder: &Path) -> Result<BTreeMap<String, String>, String> {
    let read_error = |error: std::io::Error| format!("failed to read the Secret in {}: {error}", folder.display());
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).map_err(read_error)? {
        let entry = entry.map_err(read_error)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') {
            found.insert(name, fs::read_to_string(entry.path()).map_err(read_error)?);
        }
    }
    Ok(found)
}

/// Strips trailing line breaks from a Secret value.
fn trim_newline(text: &str) -> String {
    text.trim_end_matches(['\r', '\n']).to_owned()
}

fn port(text: &str) -> Result<u16, std::num::ParseIntError> {
    text.trim().parse()
}

fn secret(name: &str) -> Result<String, String> {
    env::var(name).map(|text| trim_newline(&text)).map_err(|error| format!("failed to read {name}: {error}"))
}

async fn update_dns(args: Dns) -> Result<String, String> {
    let key = match env::var("BATON_DNS_KEY_NAME") {
        Err(_) => None,
        Ok(name) => Some(Key {
            name,
            algorithm: secret("BATON_DNS_KEY_ALGORITHM")?,
            secret: SecretString::from(secret("BATON_DNS_KEY_SECRET")?),
        }),
    };
    let Dns { server, zone, name, ttl_seconds: ttl_s, .. } = args;
    let to = args.to.host();

    let place = DnsRoute { server, zone, name: name.clone(), ttl_s, key };
    let limit = Duration::from_secs(args.limit.timeout_seconds);
    let changed = place.point_to(to, args.epoch, limit).await.map_err(|error| error.to_string())?;
    Ok(if changed { format!("{name} now points to {to}") } else { format!("{name} already points to {to}") })
}

async fn execute(args: Sql) -> Result<String, String> {
    let database = Database {
        addr: ServerAddr::new(args.host.trim(), args.port).map_err(|error| error.to_string())?,
        account: Account {
            user: secret("BATON_SQL_USERNAME")?,
            password: SecretString::from(secret("BATON_SQL_PASSWORD")?),
        },
        name: args.database.as_deref().map(trim_newline),
        ca: env::var("BATON_SQL_CA").ok().map(|pem| Pem(pem.into_bytes())),
    };
    let known = variables();
    let names = args.params.iter().filter(|name| !name.is_empty());
    let values = names.map(|name| {
        known.get(name).cloned().ok_or_else(|| format!("unknown hook variable {name}; see docs/hook-variables.md"))
    });
    let values = values.collect::<Result<Vec<_>, _>>()?;
    let limit = Duration::from_secs(args.limit.timeout_seconds);
    // The hook's author wrote the message of a `SIGNAL` statement, so show it without the error number.
    let describe = |error: SessionError| error.signal_text().unwrap_or(&error.message).to_owned();
    let redacted = |error| redact(&describe(error), unlike_user(database.account.credentials()));
    let changed = database.run(&args.statement, values, limit).await.map_err(redacted)?;
    Ok(format!("the statement changed {changed} rows"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::folder::Folder;

    #[test]
    fn termination_log_is_written_only_on_success_and_never_created() {
        let folder = Folder::new().unwrap();
        let log = folder.path().join("termination-log");
        let message = Ok("the server responded with HTTP 200".to_owned());
        report(&message, &log);
        assert!(!log.exists());
        fs::write(&log, "").unwrap();
        report(&Err("failed to connect".to_owned()), &log);
        assert_eq!(fs::read_to_string(&log).unwrap(), "", "on failure, Kubernetes uses the end of the container's log");
        report(&message, &log);
        assert_eq!(fs::read_to_string(&log).unwrap(), "the server responded with HTTP 200");
    }
}
