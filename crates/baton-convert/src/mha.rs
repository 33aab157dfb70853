//! Conversion of an MHA 0.58 manager configuration, such as `app1.cnf`, to a `MysqlCluster`.

mod file;
mod hooks;
mod settings;
mod value;

use std::collections::BTreeSet;

use baton_api::v1alpha1::mysql_cluster::{Mode, PromotionRule, Server, WriteCanary};
use baton_core::model::id::ServerAddr;

use self::file::{File, Section};
use super::{
    Imported, Options, Refused, bounded,
    clusters::{Named, detect_only_spec, listed, server},
    manifest,
    report::{Report, ReportBuilder, ReportInput},
    shortened,
};

pub use settings::GROUPS;

/// Imports an MHA file as the cluster `name`. `global` is the content of `masterha_default.cnf`, if there is one.
///
/// # Errors
/// [`Refused`] if a line cannot be parsed, a limit is exceeded, or no server could become primary.
pub fn import(text: &str, global: Option<&str>, name: &str, options: &Options) -> Result<Imported, Refused> {
    convert(text, global, name, options).map_err(Refused::bounded)
}

fn convert(text: &str, global: Option<&str>, name: &str, options: &Options) -> Result<Imported, Refused> {
    let file = File::read(text, global)?;
    let mut report = ReportBuilder::default();
    report.next.extend(bounded(file.warnings.clone()));
    let servers = servers(&file, &mut report)?;
    let addresses: Vec<_> = servers.iter().map(|(addr, _)| addr.clone()).collect();
    let named = Named { name: name.to_owned(), servers: addresses.iter().map(ToString::to_string).collect() };
    let named = listed(&[named], baton_api::v1alpha1::mysql_cluster::MYSQL_PORT)?;
    let (object, name) = named.into_iter().next().map(|(object, listed)| (object, listed.name)).unwrap_or_default();
    let secret = manifest::secret_name_for(Some(&object), options);
    let cluster = hooks::Cluster { file: &file, addresses: &addresses, name: &name, secret: &secret };
    let mut spec = detect_only_spec(secret.clone());
    spec.cluster_name = Some(name.clone()).filter(|name| *name != object);
    spec.hooks = hooks::hooks(&cluster, options, &mut report);
    let ports: BTreeSet<_> = servers.iter().map(|(addr, _)| addr.port()).collect();
    if let (Some(port), 1) = (ports.first(), ports.len()) {
        spec.port = *port;
    }
    spec.servers = servers.into_iter().map(|(_, server)| server).collect();
    let options = &Options { automatic: report.grant_automatic(options.automatic), ..options.clone() };
    if options.automatic {
        spec.failover.mode = Mode::Automatic;
        if file.any("ping_type").is_some_and(|kind| kind.eq_ignore_ascii_case("INSERT")) {
            spec.detection.write_canary = WriteCanary::On;
        }
    }
    let secret = account(&file, &secret, options, &mut report);
    report.next.push(if options.automatic {
        "stop masterha_manager before you apply the manifest; otherwise MHA and Baton may both fail over".to_owned()
    } else {
        "apply the manifests while MHA keeps running; in DetectOnly mode, Baton reports failures but does not \
         fail over. See docs/migration.md for the trial period and the cutover"
            .to_owned()
    });
    let specs = vec![(object, spec)];
    let spec_values = specs.iter().map(|(name, spec)| Ok((name.clone(), serde_json::to_value(spec)?)));
    let spec_values: Vec<_> =
        spec_values.collect::<Result<_, serde_json::Error>>().map_err(|error| error.to_string())?;
    let input = ReportInput {
        groups: GROUPS,
        given: file.given(),
        unknown: &[],
        different: settings::DIFFERENT,
        specs: &spec_values,
    };
    let report = Report::new(&input, report);
    let objects = secret.into_iter().chain(manifest::clusters(specs, options)).collect();
    Ok(Imported { objects, report })
}

/// Converts the server sections, in file order.
fn servers(file: &File, report: &mut ReportBuilder) -> Result<Vec<(ServerAddr, Server)>, Refused> {
    let mut servers: Vec<(ServerAddr, Server)> = Vec::new();
    let mut problems = Vec::new();
    for section in &file.servers {
        let place = format!("line {}: [{}]", section.line, shortened(&section.name));
        match address(file, section) {
            Ok(addr) if servers.iter().any(|(other, _)| *other == addr) => {
                problems.push(format!("{place} repeats the server {addr}"));
            }
            Ok(addr) => {
                let promotion = rule(section);
                servers.push((addr.clone(), Server { promotion, ..server(&addr) }));
            }
            Err(problem) => problems.push(format!("{place} {problem}")),
        }
    }
    if !servers.is_empty() && servers.iter().all(|(_, server)| server.promotion == Some(PromotionRule::MustNot)) {
        problems.push("all servers have no_master=1, so none could become primary".to_owned());
    }
    if !problems.is_empty() {
        return Err(Refused(problems));
    }
    let with = |rule| {
        let those = servers.iter().filter(|(_, server)| server.promotion == Some(rule));
        those.map(|(addr, _)| addr.to_string()).collect::<Vec<_>>().join(", ")
    };
    for (name, rule) in [("candidate_master", PromotionRule::Prefer), ("no_master", PromotionRule::MustNot)] {
        let those = with(rule);
        report.value(name, if those.is_empty() { "none".to_owned() } else { format!("{rule:?} for {those}") });
        if file.default.contains_key(name) {
            report.note(name, "MHA ignores this setting in [server default], and so does the import");
        }
    }
    let all = servers.iter().map(|(addr, _)| addr.to_string()).collect::<Vec<_>>().join(", ");
    ["hostname", "ip", "port"].into_iter().for_each(|name| report.value(name, all.clone()));
    report.note("hostname", "unlike MHA, Baton also finds replicas that are not listed, and can promote them");
    if !file.others.is_empty() {
        report.note("hostname", "omitted the binary log servers, which are not cluster members");
    }
    Ok(servers)
}

fn address(file: &File, section: &Section) -> Result<ServerAddr, String> {
    let host = section.own("hostname").ok_or("has no hostname")?;
    let port = file.of(section, "port").map_or(Ok(baton_api::v1alpha1::mysql_cluster::MYSQL_PORT), str::parse);
    let port = port.map_err(|_| "has a port that is not a number from 1 to 65535".to_owned())?;
    ServerAddr::new(section.own("ip").unwrap_or(host), port).map_err(|error| error.to_string())
}

fn rule(section: &Section) -> Option<PromotionRule> {
    let is = |name| section.own(name) == Some("1");
    match () {
        () if is("no_master") => Some(PromotionRule::MustNot),
        () if is("candidate_master") => Some(PromotionRule::Prefer),
        () => None,
    }
}

/// Builds the Secret with the MySQL accounts from the file.
fn account(file: &File, name: &str, options: &Options, report: &mut ReportBuilder) -> Option<manifest::Object> {
    let of = |key| file.servers.iter().map(|section| file.of(section, key)).collect::<BTreeSet<_>>();
    // Take the user and the password from the same server's section, so that they match.
    let one = |key: &str| {
        let user = if key.starts_with("repl_") { "repl_user" } else { "user" };
        let server = file.servers.iter().find(|section| file.of(section, user).is_some());
        server.map_or_else(|| file.any(key), |section| file.of(section, key))
    };
    for key in ["user", "password", "repl_user", "repl_password"] {
        if of(key).len() > 1 {
            report.note(key, "the value differs between servers; Baton uses one account for all servers, so the import uses the first");
        }
    }
    let user = one("user").unwrap_or("root");
    let mut keys = vec![("username", user.to_owned())];
    report.value("user", user);
    let filled = options.passwords.then(|| one("password")).flatten();
    keys.push(("password", filled.unwrap_or("REPLACE-WITH-THE-PASSWORD").to_owned()));
    let replication = options.passwords.then(|| one("repl_user").zip(one("repl_password"))).flatten();
    if let Some((user, password)) = replication {
        keys.extend([("replication-username", user.to_owned()), ("replication-password", password.to_owned())]);
    }
    let place = |written: bool| match &options.secret {
        Some(name) => format!("taken from the existing Secret {name}"),
        None if written => "copied from the file".to_owned(),
        None => "not copied; fill it in, or pass --with-passwords".to_owned(),
    };
    report.value("password", place(filled.is_some()));
    for key in ["repl_user", "repl_password"] {
        report.value(key, place(replication.is_some()));
    }
    if options.secret.is_none() && filled.is_none() {
        report.next.push(format!(
            "set the password in Secret {name}; if you import again, pass --secret {name} so that the new manifests \
             do not overwrite it"
        ));
    }
    if options.secret.is_some() || replication.is_none() {
        report.ask_for_replication_account(name);
    }
    manifest::named_secret(name, &keys, options)
}
