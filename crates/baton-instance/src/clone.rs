//! Copies a donor into a new directory on the volume, with `CLONE INSTANCE` on the scratch server.

use std::{net::Ipv6Addr, time::Duration};

use baton_core::instances::{
    cause::{Cause, Problem},
    protocol::CloneRequest,
    settings::{Config, IMMUTABLE},
};
use baton_mysql::{
    dialect::{
        instance::{
            clone::{PROGRESS, into_directory},
            variables,
        },
        quote,
    },
    local::{self, Sql, SqlError},
};
use tokio::time::{Instant, sleep};

use super::{
    donor::{Donor, DonorSettings},
    files,
    manager::Manager,
    options::{self, COLLATION},
    relay::Relay,
    scratch::Scratch,
};

const POLL: Duration = Duration::from_secs(1);
/// The variable that limits a clone on its recipient, which is the scratch server.
const RATE: &str = "clone_max_data_bandwidth";
/// Time without progress after which the clone is aborted if the donor does not respond. MySQL would keep waiting.
const DONOR_TIMEOUT: Duration = Duration::from_secs(30);
/// Time without progress after which the clone is aborted in any case.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The error for data that does not fit on the volume. Its text is not reported, because the free space in it changes.
const ER_CLONE_DISK_SPACE: u16 = 3868;
/// Part of MySQL's message for a donor that serves another clone (error 3634).
const BUSY: &str = "concurrent clone";

/// The settings that differ between the clone for a new instance and the clone for a backup.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// The field of the spec that sets the size of the volume.
    pub(super) size_field: &'static str,
    /// Maximum rate in MiB per second, or 0 to keep the server's own setting.
    pub(super) rate_mib: u64,
    /// Whether the donor's address may lead to several servers. The clone then uses as few connections as it can.
    pub(super) balanced: bool,
}

/// A failed clone.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) problem: Problem,
    /// Whether the donor has refused, because it serves another clone.
    pub(super) donor_is_busy: bool,
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self { problem, donor_is_busy: false }
    }
}

/// Runs a clone, and returns the options that the copy inherits. After a failure, the scratch server is either idle or
/// dead, so the partial copy can be deleted.
pub(super) async fn run(
    manager: &Manager,
    scratch: &mut Scratch,
    request: &CloneRequest,
    limits: Limits,
) -> Result<Config, Failure> {
    let failed = |why: String| {
        let why = SqlError::other(why).without(&request.user, &request.password);
        Problem::new(Cause::CloneFailed, format!("failed to clone {}: {why}", request.donor))
    };
    let donor = Donor::new(request).map_err(failed)?;
    let settings = donor.inspect().await.map_err(failed)?;
    let inherited = request.inherited.clone().unwrap_or_else(|| settings.inheritable.clone());
    if mismatch(scratch, &settings).await.map_err(failed)?.is_some() {
        scratch.process.kill().await;
        let options = options::for_new_data(&options::merge(&inherited, &manager.effective_config()));
        *scratch = Scratch::start(&manager.settings, options).await?;
        if let Some(why) = mismatch(scratch, &settings).await.map_err(failed)? {
            return Err(failed(why).into());
        }
    }
    let relay = relay(&donor, limits).await.map_err(failed)?;
    let source = match &relay {
        Some(relay) => (relay.address.ip().to_string(), relay.address.port()),
        None => (donor.address.host().to_owned(), donor.address.port()),
    };
    let copied = async {
        let (mut sql, mut monitor) = (scratch.connect().await?, scratch.connect().await?);
        let configured = manager.effective_config().get(RATE).and_then(|rate| rate.parse().ok());
        if let Some(rate_mib) = Some(limits.rate_mib).filter(|rate| *rate > 0).or(configured) {
            sql.execute(&variables::set(RATE, &rate_mib.to_string())).await?;
        }
        if limits.balanced {
            sql.execute(&variables::set("clone_max_concurrency", "1")).await?;
        }
        let statement = prepare(manager, &mut sql, request, (&source.0, source.1), &settings).await?;
        tokio::select! {
            copied = sql.execute_unbounded(&statement) => copied,
            stalled = watch(manager, &mut monitor, &donor) => Err(stalled),
        }
    };
    match copied.await {
        Ok(()) => Ok(inherited),
        Err(error) if error.is(&[ER_CLONE_DISK_SPACE]) => {
            Err(failed(format!("its data does not fit on the volume; increase {}", limits.size_field)).into())
        }
        Err(error) => {
            if error.code.is_none() {
                scratch.process.kill().await;
            }
            let donor_is_busy = error.message.contains(BUSY);
            Err(Failure { problem: failed(error.message), donor_is_busy })
        }
    }
}

/// Starts a relay if the donor needs one.
async fn relay(donor: &Donor, limits: Limits) -> Result<Option<Relay>, String> {
    let anchor = match donor.address.host().parse::<Ipv6Addr>() {
        _ if limits.balanced => Some(donor.connect().await.map_err(|error| error.to_string())?),
        Ok(_) => None,
        Err(_) => return Ok(None),
    };
    Relay::start(donor.address.clone(), anchor).await.map(Some).map_err(|error| error.to_string())
}

/// Describes an immutable option in which the scratch server differs from the donor.
async fn mismatch(scratch: &Scratch, donor: &DonorSettings) -> Result<Option<String>, String> {
    let query = variables::select(&IMMUTABLE);
    let own = async { scratch.connect().await?.rows(&query).await }.await.map_err(|error| error.message)?;
    Ok(IMMUTABLE.into_iter().zip(own.concat()).find_map(|(name, own)| {
        let theirs = donor.inheritable.get(name).filter(|theirs| **theirs != own)?;
        Some(format!("its {name} is {theirs}, but this instance has {own}; correct spec.instances.config"))
    }))
}

/// Sets the variables that the clone needs, and returns its statement.
async fn prepare(
    manager: &Manager,
    sql: &mut Sql,
    request: &CloneRequest,
    (host, port): (&str, u16),
    settings: &DonorSettings,
) -> Result<String, SqlError> {
    let mut ca_file = String::new();
    if let Some(ca) = request.ca.as_ref().filter(|_| request.require_tls) {
        let path = manager.settings.image.run_dir.join("donor-ca.crt");
        files::write(&path, ca).map_err(|error| SqlError::other(error.to_string()))?;
        ca_file = path.to_string_lossy().into_owned();
    }
    // The collation also sets the character set.
    for (name, value) in [
        (COLLATION, settings.inheritable.get(COLLATION).map_or("", String::as_str)),
        ("character_set_filesystem", &settings.filesystem),
        ("clone_ssl_ca", &ca_file),
        ("clone_valid_donor_list", &format!("{host}:{port}")),
    ] {
        sql.execute(&variables::set(name, &quote(value))).await?;
    }
    Ok(into_directory(request, host, port, &manager.settings.volume().partial_clone().to_string_lossy()))
}

/// Reports the progress of the clone. Returns only if the clone has stalled.
async fn watch(manager: &Manager, sql: &mut Sql, donor: &Donor) -> SqlError {
    let (mut last, mut progressed) = ([0; 3], Instant::now());
    loop {
        sleep(POLL).await;
        let progress: [u64; 3] = match sql.rows(PROGRESS).await.and_then(local::first) {
            Ok(row) => row.map(|number| number.parse().unwrap_or_default()),
            // An error without a MySQL error number makes the caller kill the scratch server, where the clone may still
            // run.
            Err(error) => return SqlError::other(format!("failed to read its progress: {error}")),
        };
        if progress != last {
            (last, progressed) = (progress, Instant::now());
            let [copied, expected, _] = progress;
            report(manager, copied, expected);
        } else if progressed.elapsed() >= STALL_TIMEOUT {
            return SqlError::other("no data arrived for 10 minutes");
        } else if progressed.elapsed() >= DONOR_TIMEOUT && !donor.responds().await {
            return SqlError::other("the donor stopped responding");
        }
    }
}

fn report(manager: &Manager, copied: u64, expected: u64) {
    manager.progress.set(copied, expected);
    manager.update(|state| {
        state.report.clone.iter_mut().for_each(|it| it.percent = percent(copied, expected));
        // The failure of an earlier attempt no longer describes this one.
        state.report.problem.take_if(|_| manager.progress.is_long());
    });
}

fn percent(copied: u64, expected: u64) -> u32 {
    u32::try_from(copied.saturating_mul(100).checked_div(expected).unwrap_or_default()).map_or(100, |it| it.min(100))
}
