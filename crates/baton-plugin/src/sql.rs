//! `kubectl baton sql`: opens a `mysql` session in the pod of an instance, through `kubectl exec`.

use std::{collections::BTreeSet, ffi::OsString, io, process::Command};

use baton_api::v1alpha1::{
    MysqlCluster,
    mysql_cluster::instances::{
        names::{CLIENT_OPTIONS, CONTAINER},
        status::{InstanceStatus, Membership},
    },
};
use baton_client::render::{command, instances};
use baton_script::{Kind, Rules, SCRIPT_SESSION, UTF8};
use kube::ResourceExt;

use super::{Access, PluginError, Target, resolve};

/// The instance to connect to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Server {
    /// The primary.
    Primary,
    /// Any working replica.
    Replica,
    /// The instance with this name.
    Instance(String),
}

/// Arguments of `sql`.
#[derive(Debug, Clone)]
pub(crate) struct SqlArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Instance to connect to.
    pub server: Server,
    /// Whether standard input is a terminal.
    pub terminal: bool,
    /// Arguments for the `mysql` client.
    pub mysql: Vec<OsString>,
}

/// Builds the `kubectl exec` command that runs the `mysql` client.
pub(crate) async fn kubectl(access: &Access, target: &Target, args: &SqlArgs) -> Result<Command, PluginError> {
    let cluster: MysqlCluster = access.get(&args.cluster).await?;
    let mut kubectl = client(access, target, &choose(&cluster, &args.server)?.name, args.terminal);
    kubectl.args(arguments(&cluster, args));
    Ok(kubectl)
}

/// Returns the rules that give a script's views and stored programs to the administrator, if the cluster has one. With
/// the session's own account as their definer, they would run with every privilege, and no other account could drop them.
pub(super) fn script_rules(cluster: &MysqlCluster) -> Rules {
    match cluster.spec.has_only_instances() {
        true => Rules::with_administrator(Kind::Other),
        false => Rules::new(Kind::Other, BTreeSet::new()),
    }
}

/// Returns the client's arguments. An interactive session keeps the server's `autocommit`.
pub(super) fn arguments(cluster: &MysqlCluster, args: &SqlArgs) -> Vec<OsString> {
    let executes = |flag: &str| match flag.strip_prefix("--") {
        Some(name) => name.starts_with("execute"),
        None => flag.starts_with('-') && flag.contains('e'),
    };
    let is_script = !args.terminal || args.mysql.iter().filter_map(|it| it.to_str()).any(executes);
    is_script.then(|| SCRIPT_SESSION.into()).into_iter().chain(with_definers(cluster, &args.mysql)).collect()
}

/// Applies [`script_rules`] to the statements among the client's arguments.
fn with_definers(cluster: &MysqlCluster, arguments: &[OsString]) -> Vec<OsString> {
    let adapt = |argument: &OsString| {
        let text = argument.to_str()?;
        let flag = ["--execute=", "-e"].into_iter().find(|flag| text.starts_with(flag)).unwrap_or_default();
        let mut adapted = flag.as_bytes().to_vec();
        baton_script::copy(&text.as_bytes()[flag.len()..], &mut adapted, &mut script_rules(cluster)).ok()?;
        Some(String::from_utf8(adapted).ok()?.into())
    };
    arguments.iter().map(|argument| adapt(argument).unwrap_or_else(|| argument.clone())).collect()
}

/// Starts the command that runs the `mysql` client in a pod.
pub(super) fn client(access: &Access, target: &Target, pod: &str, terminal: bool) -> Command {
    let mut kubectl = exec(access, target);
    kubectl.arg("-i").args(terminal.then_some("-t"));
    // The prefix keeps kubectl from reading a name from the status as a flag.
    kubectl.arg(format!("pod/{pod}")).args(["-c", CONTAINER, "--"]);
    if terminal {
        // The official image sets no locale, and the client's line editor then drops all but ASCII.
        kubectl.args(["env", "LC_ALL=C.UTF-8"]);
    }
    kubectl.arg("mysql").arg(format!("--defaults-file={CLIENT_OPTIONS}")).arg(UTF8);
    kubectl
}

/// Converts the error of starting kubectl.
#[expect(clippy::needless_pass_by_value, reason = "used with map_err")]
pub(crate) fn missing_kubectl(error: io::Error) -> PluginError {
    PluginError::Usage(format!("failed to run kubectl: {error}; install it in a directory of PATH"))
}

/// Starts a `kubectl exec` command.
pub(super) fn exec(access: &Access, target: &Target) -> Command {
    let mut kubectl = kubectl_for(access, target);
    kubectl.arg("exec");
    kubectl
}

/// Starts a kubectl command with the plugin's connection flags.
pub(super) fn kubectl_for(access: &Access, target: &Target) -> Command {
    let mut kubectl = Command::new("kubectl");
    if let Some(path) = &target.kubeconfig {
        kubectl.arg("--kubeconfig").arg(path);
    }
    if let Some(context) = &target.context {
        kubectl.args(["--context", context]);
    }
    kubectl.args(["--namespace", &access.namespace]);
    kubectl
}

pub(super) fn choose<'a>(cluster: &'a MysqlCluster, server: &Server) -> Result<&'a InstanceStatus, PluginError> {
    let (name, all) = (cluster.name_any(), instances::all(cluster));
    resolve::running_instances(cluster)?;
    let primary = cluster.status.as_ref().and_then(|status| status.primary.as_deref());
    let is_primary = |one: &InstanceStatus| primary.is_some() && one.address.as_deref() == primary;
    let serves = |one: &InstanceStatus| {
        one.role.is_some() && one.membership == Membership::Member && one.state == "Running" && one.problem.is_none()
    };
    let found = all.iter().find(|one| match server {
        Server::Primary => is_primary(one),
        Server::Replica => !is_primary(one) && serves(one),
        Server::Instance(wanted) => one.name == *wanted,
    });
    let status = command(&cluster.namespace().unwrap_or_default(), &format!("status {name}"));
    found.ok_or_else(|| {
        PluginError::Usage(match (server, primary) {
            (Server::Primary, Some(primary)) => format!(
                "the primary of {name}, {primary}, is not an instance that Baton runs; connect to it with your own \
                 client, or use --replica or --instance"
            ),
            (Server::Primary, None) => format!("{name} has no primary; check {status}, or use --instance"),
            (Server::Replica, _) => format!("no instance of {name} is a working replica; check {status}"),
            (Server::Instance(wanted), _) => format!("{wanted} is not an instance of {name}; {status} lists them"),
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::tests::{healthy, managed, session, with};

    async fn line(cluster: &Value, target: &Target, server: Server, terminal: bool) -> String {
        let api = with(cluster);
        let args = SqlArgs { cluster: "shop".to_owned(), server, terminal, mysql: vec!["-e".into(), "DO 1".into()] };
        match kubectl(&session(&api).0.access, target, &args).await {
            Ok(command) => command.get_args().map(|arg| arg.to_str().unwrap()).collect::<Vec<_>>().join("|"),
            Err(error) => error.to_string(),
        }
    }

    #[tokio::test]
    async fn client_runs_on_the_primary_with_the_connection_flags() {
        let target = Target { kubeconfig: Some("/k".into()), context: Some("east".to_owned()), namespace: None };
        assert_eq!(
            line(&managed(), &target, Server::Primary, true).await,
            "--kubeconfig|/k|--context|east|--namespace|prod|exec|-i|-t|pod/shop-1|-c|mysql|--|\
             env|LC_ALL=C.UTF-8|mysql|\
             --defaults-file=/run/baton/client.cnf|--default-character-set=utf8mb4|--init-command=SET autocommit = 1|\
             -e|DO 1"
        );
    }

    #[tokio::test]
    async fn server_is_chosen_or_the_error_names_the_cause() {
        let changed = |pointer: &str, value: Value| {
            let mut cluster = managed();
            *cluster.pointer_mut(pointer).unwrap() = value;
            cluster
        };
        let named = |name: &str| Server::Instance(name.to_owned());
        for (cluster, server, expected) in [
            (managed(), Server::Replica, "|-i|pod/shop-2|"),
            (managed(), named("shop-3"), "|-i|pod/shop-3|"),
            (changed("/status/instances/1/membership", json!("Leaving")), Server::Replica, "|pod/shop-3|"),
            (managed(), named("shop-9"), "shop-9 is not an instance of shop"),
            (changed("/status/primary", json!("db-1:3306")), Server::Primary, "db-1:3306, is not an instance"),
            (changed("/status/primary", Value::Null), Server::Primary, "shop has no primary"),
            (changed("/status/instances", json!([])), Server::Replica, "no instance of shop is a working replica"),
            (
                changed("/spec/instances", json!({ "image": "a", "storage": { "size": "1Gi" }, "stopped": true })),
                Server::Primary,
                "shop is stopped",
            ),
            (healthy(), Server::Primary, "shop has no spec.instances"),
        ] {
            let line = line(&cluster, &Target::default(), server, false).await;
            assert!(line.contains(expected), "{expected}: {line}");
        }
    }
}
