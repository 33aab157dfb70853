//! `baton hook`: the commands that the Jobs of `http`, `sql` and `dns` hooks run. The Jobs pass all settings in
//! environment variables, so that no secret appears in the process list.

mod http;
mod sql;

use std::{collections::BTreeMap, env, fs, io::Write, path::Path, process::ExitCode, time::Duration};

use clap::{Args, Subcommand};
use secrecy::SecretString;

use super::{
    fail,
    runtime::{block_on, variable},
};
use crate::{
    controllers::{
        routing::clients::dns::{DnsRoute, Key},
        waiting::protocol::NO_PROGRAM,
    },
    core::{
        failover::hook::variables::{USER_PREFIX, built_in},
        model::id::ServerAddr,
    },
    jobs::waiting::lacks_program,
    k8s::jobs::diagnostics::TERMINATION_LOG,
};

/// Longest message, in characters.
const MESSAGE_LEN_MAX: usize = 500;

#[derive(Debug, Subcommand)]
pub(super) enum Hook {
    /// Send an HTTP request.
    ///
    /// $(NAME) in the URL, headers and body is replaced by the hook variable NAME (see docs/hook-variables.md).
    Http(http::Http),
    /// Run an SQL statement.
    ///
    /// Set the MySQL account in BATON_SQL_USERNAME and BATON_SQL_PASSWORD.
    Sql(sql::Sql),
    /// Point a DNS name at the new primary by dynamic update (RFC 2136).
    ///
    /// To sign the update with TSIG, set BATON_DNS_KEY_NAME, BATON_DNS_KEY_ALGORITHM and BATON_DNS_KEY_SECRET.
    Dns(Dns),
    /// Report that the pod of a hook has started. A test runs this in place of the hook's command.
    #[command(hide = true)]
    Started,
}

#[derive(Debug, Args)]
pub(super) struct Common {
    /// Time limit for the hook, in seconds.
    #[arg(long, env = "BATON_TIMEOUT_SECONDS", default_value = "60")]
    timeout_seconds: u64,
    /// Succeed if the server cannot be reached or does not answer. Not for DNS updates.
    #[arg(long, env = "BATON_IGNORE_UNREACHABLE")]
    ignore_unreachable: bool,
    /// Only connect to the server, and print what would be sent.
    #[arg(long, env = "BATON_DRY_RUN")]
    dry_run: bool,
}

impl Common {
    fn limit(&self) -> Duration {
        Duration::from_secs(self.timeout_seconds)
    }

    /// Returns the result of a hook whose server gave no answer.
    fn unreachable(&self, error: String) -> Result<String, String> {
        if self.ignore_unreachable {
            Ok(format!("skipped, because the server is unreachable: {error}"))
        } else {
            Err(error)
        }
    }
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
    common: Common,
}

pub(super) fn run(hook: Hook) -> ExitCode {
    let outcome = block_on(async {
        match hook {
            Hook::Http(http) => http::run(http).await,
            Hook::Sql(sql) => sql::run(sql).await,
            Hook::Started if lacks_program() => Err(NO_PROGRAM.to_owned()),
            Hook::Started => Ok("the pod started; its command was not run".to_owned()),
            Hook::Dns(dns) => update_dns(dns).await,
        }
    });
    let outcome = outcome.unwrap_or_else(|error| Err(error.to_string()));
    // The operator keeps the end of a long message, but here the start matters most.
    let shorten = |text: String| match text.char_indices().nth(MESSAGE_LEN_MAX) {
        Some((end, _)) => format!("{}...", text.get(..end).unwrap_or_default()),
        None => text,
    };
    report(&outcome.map(shorten).map_err(shorten), Path::new(TERMINATION_LOG))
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
    let further =
        env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(|it| it.starts_with(USER_PREFIX));
    built_in()
        .map(str::to_owned)
        .chain(further)
        .map(|name| (name.clone(), env::var(name).unwrap_or_default()))
        .collect()
}

/// Strips trailing line breaks from a Secret value.
fn trim_newline(text: &str) -> String {
    text.trim_end_matches(['\r', '\n']).to_owned()
}

fn secret(name: &str) -> Result<String, String> {
    variable(name).map(|text| trim_newline(&text))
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
    let limit = args.common.limit();
    if args.common.dry_run {
        place.verify(limit).await.map_err(|error| error.to_string())?;
        return Ok(format!("would point {name} to {to}"));
    }
    let changed = place.point_to(to, args.epoch, limit).await.map_err(|error| error.to_string())?;
    Ok(if changed { format!("{name} now points to {to}") } else { format!("{name} already points to {to}") })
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
        assert_eq!(report(&message, &log), ExitCode::SUCCESS);
        assert!(!log.exists());
        fs::write(&log, "").unwrap();
        assert_ne!(report(&Err("failed to connect".to_owned()), &log), ExitCode::SUCCESS);
        assert_eq!(fs::read_to_string(&log).unwrap(), "", "on failure, Kubernetes uses the end of the container's log");
        assert_eq!(report(&message, &log), ExitCode::SUCCESS);
        assert_eq!(fs::read_to_string(&log).unwrap(), "the server responded with HTTP 200");
    }
}
