//! Conversion of MHA's scripts to hooks that call them with the same arguments as MHA 0.58.

use std::collections::BTreeSet;

use baton_api::v1alpha1::mysql_cluster::{
    Hook,
    hooks::HookEvent::{
        self, PostFailover, PostPrimaryFailover, PostSwitchover, PostUnsuccessfulFailover, PreFailover,
    },
};
use baton_core::model::id::ServerAddr;
use k8s_openapi::api::core::v1::{EnvVar, EnvVarSource, SecretKeySelector};

use super::file::{File, Section};
use crate::{
    Options,
    hook::{self, Script},
    report::ReportBuilder,
    shell::words::{quote, split},
};

const SHUTDOWN: &str = "shutdown_script";
const FAILOVER: &str = "master_ip_failover_script";
const ONLINE_CHANGE: &str = "master_ip_online_change_script";
/// Shell guard that exits for switchovers and for failures of intermediate primaries. Hook events cover those too, but
/// MHA did not call these scripts for them.
const FAILOVER_ONLY: &str =
    r#"[ -z "$BATON_SWITCHOVER" ] && [ "$ORC_INSTANCE_TYPE" != intermediate-master ] || exit 0"#;
/// Shell guard that exits unless this is an automatic failover of the primary. A forced failover must not power off the
/// old primary.
const AUTOMATIC_ONLY: &str = r#"[ -z "$ORC_COMMAND" ] && [ "$ORC_INSTANCE_TYPE" != intermediate-master ] || exit 0"#;
/// Shell code that treats exit code 10 as success, as MHA does.
const TEN_IS_SUCCESS: &str = "code=$?; [ $code = 10 ] || exit $code";
/// Shell code that builds the list of replicas that the report script receives after a successful failover.
const PROMOTED: &str = r#"replicas=
for replica in ${ORC_REPLICA_HOSTS//,/ }; do
  [[ ",$ORC_LOST_REPLICAS,$ORC_SUCCESSOR_HOST:$ORC_SUCCESSOR_PORT," = *",$replica,"* ]] || replicas+=,${replica%:*}
done"#;
/// The options that MHA puts before `ssh_options`.
const SSH_OPTIONS: &str = "-o StrictHostKeyChecking=no -o PasswordAuthentication=no -o BatchMode=yes";

/// Names that differ between the arguments for the old primary and those for the new primary.
#[derive(Debug, Clone, Copy)]
struct Side {
    /// Name of the shell array that holds the arguments.
    array: &'static str,
    /// Prefix of the hook's environment variables.
    variables: &'static str,
    /// Prefix of the script's options.
    prefix: &'static str,
}

const OLD: Side = Side { array: "old", variables: "ORC_FAILED", prefix: "--orig_master_" };
const NEW: Side = Side { array: "new", variables: "ORC_SUCCESSOR", prefix: "--new_master_" };

/// The cluster whose scripts are converted.
#[derive(Debug)]
pub(super) struct Cluster<'a> {
    pub(super) file: &'a File,
    /// Addresses of `file.servers`, in the same order.
    pub(super) addresses: &'a [ServerAddr],
    pub(super) name: &'a str,
    /// Name of the Secret with the account.
    pub(super) secret: &'a str,
}

/// Returns the hooks of the cluster.
pub(super) fn hooks(cluster: &Cluster<'_>, options: &Options, report: &mut ReportBuilder) -> Vec<Hook> {
    let file = cluster.file;
    let scripts = [
        cluster.script(SHUTDOWN, "shutdown", &[PreFailover], cluster.shutdown()),
        cluster.script(FAILOVER, "master-ip-failover", &[PostPrimaryFailover], cluster.failover()),
        cluster.script(ONLINE_CHANGE, "master-ip-online-change", &[PostSwitchover], cluster.online_change()),
        cluster.script("report_script", "report", &[PostFailover, PostUnsuccessfulFailover], cluster.report()),
    ];
    if options.hook_image.is_some() {
        for setting in [FAILOVER, ONLINE_CHANGE] {
            report.note(
                setting,
                "the script is called only with --command=start, after the new primary is writable; if its stop \
                 command removes an IP address from the old primary, do that in start too",
            );
            if file.any("ssh_user").is_none() {
                report.note(setting, "the file has no ssh_user, so the script is called with the SSH user root");
            }
        }
        report.note(
            SHUTDOWN,
            "the failover waits for the script, which is called with --command=stop and never stopssh, because Baton \
             does not use SSH",
        );
    }
    let passwords =
        file.servers.iter().flat_map(|server| ["password", "repl_password"].map(|key| file.of(server, key)));
    let passwords: Vec<_> = passwords.flatten().collect();
    hook::hooks(scripts.into_iter().flatten().collect(), &passwords, options, report)
}

/// A script under construction: shell lines that run first, then the arguments of the call.
#[derive(Debug)]
struct Call {
    /// The primary, old or new, whose section determines which script runs.
    side: Side,
    lines: Vec<String>,
    arguments: Vec<String>,
    /// Shell line that follows the call of the MHA script.
    after: Option<&'static str>,
}

impl Call {
    fn new(side: Side, guard: Option<&str>, command: &str) -> Self {
        let (lines, arguments) = (guard.map(str::to_owned).into_iter().collect(), vec![format!("--command={command}")]);
        Self { side, lines, arguments, after: Some(TEN_IS_SUCCESS) }
    }

    /// Adds the script arguments for the IP address and port of the old or new primary.
    fn address(&mut self, Side { variables, prefix, .. }: Side) {
        self.arguments.push(format!(r#"{prefix}ip="${variables}_HOST" {prefix}port="${variables}_PORT""#));
    }

    /// Adds the script arguments for the MySQL user and password, which come from the Secret.
    fn account(&mut self, Side { prefix, .. }: Side) {
        self.arguments.push(format!(r#"{prefix}user="$MHA_USER" {prefix}password="$MHA_PASSWORD""#));
    }
}

impl Cluster<'_> {
    fn shutdown(&self) -> Call {
        let side = Side { prefix: "--", ..OLD };
        let mut call = Call::new(side, Some(AUTOMATIC_ONLY), "stop");
        call.address(side);
        self.add(&mut call, side, &|server| {
            let pid_file = self.file.of(server, "master_pid_file").map(|path| format!(" --pid_file={}", quote(path)));
            self.login(side, server, Some("--")) + &pid_file.unwrap_or_default()
        });
        call.arguments.extend(self.ssh_options());
        call
    }

    fn failover(&self) -> Call {
        let mut call = Call::new(NEW, Some(FAILOVER_ONLY), "start");
        call.address(OLD);
        self.add(&mut call, OLD, &|server| self.login(OLD, server, None));
        call.address(NEW);
        self.add(&mut call, NEW, &|server| self.login(NEW, server, Some("--")));
        call.account(NEW);
        call.arguments.extend(self.ssh_options());
        call
    }

    fn online_change(&self) -> Call {
        let mut call = Call::new(NEW, None, "start");
        for side in [OLD, NEW] {
            call.address(side);
            self.add(&mut call, side, &|server| self.login(side, server, Some(side.prefix)));
            call.account(side);
        }
        call.arguments.extend(self.ssh_options());
        call.arguments.push("--orig_master_is_new_slave".to_owned());
        call
    }

    fn report(&self) -> Call {
        let lines = vec![FAILOVER_ONLY.to_owned(), PROMOTED.to_owned()];
        let mut call = Call { side: OLD, lines, arguments: Vec::new(), after: None };
        self.add(&mut call, OLD, &|server| host(OLD, server));
        self.add(&mut call, NEW, &|server| host(NEW, server));
        let new = call.arguments.pop().unwrap_or_default();
        call.lines
            .push(format!(r#"[ -z "$ORC_SUCCESSOR_HOST" ] || promoted=({new} --new_slave_hosts="${{replicas#,}}")"#));
        call.arguments.extend([
            format!(r#""${{promoted[@]}}" --conf={}"#, quote(&format!("{}.cnf", self.name))),
            r#"--subject="$BATON_CLUSTER_NAME: failover of $ORC_FAILED_HOST: $BATON_PHASE""#.to_owned(),
            r#"--body="$BATON_MESSAGE $BATON_LOG""#.to_owned(),
        ]);
        call
    }

    /// Returns the host name and SSH arguments of a server. `user` is the option prefix for `ssh_user`, or `None` if
    /// the script does not receive that option.
    fn login(&self, side: Side, server: &Section, user: Option<&str>) -> String {
        let mut arguments = vec![host(side, server)];
        let mut add =
            |prefix: &str, name: &str, value: &str| arguments.push(format!("{prefix}{name}={}", quote(value)));
        if let Some(prefix) = user {
            add(prefix, "ssh_user", self.file.of(server, "ssh_user").unwrap_or("root"));
        }
        if let Some(ssh_host) = server.own("ssh_host").filter(|host| Some(*host) != server.own("hostname")) {
            add(side.prefix, "ssh_host", ssh_host);
            add(side.prefix, "ssh_ip", server.own("ssh_ip").unwrap_or(ssh_host));
        }
        if let Some(port) = self.file.of(server, "ssh_port").filter(|port| *port != "22") {
            add(side.prefix, "ssh_port", port);
        }
        arguments.join(" ")
    }

    /// Returns the `--ssh_options` argument. As in MHA, the last `ssh_options` value in the file applies to all
    /// servers.
    fn ssh_options(&self) -> Option<String> {
        let own = self.file.servers.iter().rev().find_map(|server| server.own("ssh_options"));
        let options = own.or_else(|| self.file.any("ssh_options"))?.replace(['"', '\''], "");
        Some(format!("--ssh_options={}", quote(&format!("{SSH_OPTIONS} {options}"))))
    }

    /// Adds script arguments that depend on which server is the primary.
    fn add(&self, call: &mut Call, side: Side, arguments: &dyn Fn(&Section) -> String) {
        let arguments = self.same(arguments).unwrap_or_else(|| {
            call.lines.push(self.case(side, &|server| format!("{}=({})", side.array, arguments(server))));
            format!(r#""${{{}[@]}}""#, side.array)
        });
        call.arguments.push(arguments);
    }

    /// Returns the result of `text` if it is the same for all servers.
    fn same(&self, text: &dyn Fn(&Section) -> String) -> Option<String> {
        let mut texts: BTreeSet<_> = self.file.servers.iter().map(text).collect();
        texts.pop_first().filter(|_| texts.is_empty())
    }

    /// Builds a shell `case` statement with a branch for each server. A server that is not in the file gets the
    /// defaults.
    fn case(&self, Side { variables, .. }: Side, branch: &dyn Fn(&Section) -> String) -> String {
        let default = branch(&Section::default());
        let mut lines = vec![format!(r#"case "${variables}_HOST:${variables}_PORT" in"#)];
        let branches = self.addresses.iter().zip(self.file.servers.iter().map(branch));
        let branches = branches.filter(|(_, text)| *text != default);
        lines.extend(branches.map(|(addr, text)| format!("  {}:{}) {text} ;;", addr.host(), addr.port())));
        lines.extend([format!("  *) {default} ;;"), "esac".to_owned()]);
        lines.join("\n")
    }

    /// Builds the hook script that calls the MHA script in `setting` with the arguments in `call`. Returns `None` if no
    /// server has that setting.
    fn script(&self, setting: &'static str, name: &str, on: &[HookEvent], mut call: Call) -> Option<Script> {
        self.file.any(setting)?;
        let command = |server: &Section| self.file.of(server, setting).unwrap_or_default().to_owned();
        let program = self.same(&command).unwrap_or_else(|| {
            call.lines.push(self.case(call.side, &|server| match command(server).as_str() {
                "" => "exit 0".to_owned(),
                command => format!(r#"mha_script() {{ {command} "$@"; }}"#),
            }));
            "mha_script".to_owned()
        });
        call.lines.push(format!("{program} {}", call.arguments.join(" ")));
        call.lines.extend(call.after.map(str::to_owned));
        let mut sources: BTreeSet<_> = self.file.servers.iter().map(command).collect();
        let text = if sources.iter().any(|source| split(source).unfinished) {
            Err("the command has an unclosed quote".to_owned())
        } else {
            Ok(call.lines.join("\n"))
        };
        sources.extend(self.ssh_options());
        let with_account = matches!(setting, FAILOVER | ONLINE_CHANGE);
        let account = [("MHA_USER", "username"), ("MHA_PASSWORD", "password")].into_iter().filter(|_| with_account);
        Some(Script {
            setting,
            name: name.to_owned(),
            on: on.to_vec(),
            aborts: setting == SHUTDOWN,
            // MHA stops a failover if either script fails.
            required: matches!(setting, SHUTDOWN | FAILOVER),
            waits: true,
            shell: "bash".to_owned(),
            source: Vec::from_iter(sources).join("\n"),
            text,
            env: account.map(|(name, key)| self.variable(name, key)).collect(),
        })
    }

    /// Builds an environment variable that is read from the Secret.
    fn variable(&self, name: &str, key: &str) -> EnvVar {
        let selector = SecretKeySelector { key: key.to_owned(), name: self.secret.to_owned(), optional: None };
        let source = EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() };
        EnvVar { name: name.to_owned(), value: None, value_from: Some(source) }
    }
}

/// Returns the `host` argument. Scripts expect the server's `hostname`, but Baton identifies the server by its `ip` if
/// it has one.
fn host(Side { variables, prefix, .. }: Side, server: &Section) -> String {
    let hostname = server.own("hostname").filter(|name| server.own("ip").is_some_and(|ip| ip != *name));
    format!("{prefix}host={}", hostname.map_or_else(|| format!(r#""${variables}_HOST""#), quote))
}
