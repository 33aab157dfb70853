//! Entry point of `kubectl baton`: parses the arguments, sets up the terminal and dispatches to the commands.

mod arguments;
mod complete;
mod help;
pub mod search;
pub mod time;

use std::{
    env,
    io::{self, BufRead, IsTerminal, Write},
    path::Path,
    process::ExitCode,
};

use baton_core::report::printable;
use clap::{CommandFactory, Parser};
use futures::FutureExt;
use jiff::Timestamp;

use self::arguments::{Command, Simulate};
use crate::{
    Access, CommandOutcome, PluginError, Session, Target, Terminal, ack, backup, doctor, explain, failover, history,
    load, logs, maintenance, pause, port_forward, presence, recover, report, restore, rollout, simulate, sql, standby,
    status, switchover, topology,
};

/// Executable name by which kubectl finds the plugin.
const NAME: &str = "kubectl-baton";
/// Executable name by which kubectl finds the plugin's completion.
const COMPLETER: &str = "kubectl_complete-baton";

/// The version and the commit of both programs, for `--version`.
pub const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("BATON_SOURCE"), ")");

/// Inspect and operate the MySQL clusters that Baton manages.
///
/// Exit codes: 0 success; 1 failure; 2 usage error; 3 refused, nothing was changed; 4 --timeout expired; 130
/// interrupted by Ctrl-C. After 4 and 130, the requested action continues.
#[derive(Debug, Parser)]
#[command(name = NAME, bin_name = "kubectl baton", version = VERSION, help_template = help::template())]
pub struct Plugin {
    #[command(flatten)]
    flags: ConnectionFlags,
    #[command(subcommand)]
    command: Command,
}

/// Connection flags with the same meaning as in kubectl: the last value counts, and an empty one means the default.
#[derive(Debug, clap::Args)]
struct ConnectionFlags {
    /// Namespace to use. Default: the namespace of the kubeconfig context.
    #[arg(short, long, global = true, overrides_with = "namespace")]
    namespace: Option<String>,
    /// Kubeconfig context to use. Default: the current context.
    #[arg(long, global = true, overrides_with = "context")]
    context: Option<String>,
    /// Path of the kubeconfig file. Default: KUBECONFIG, or else ~/.kube/config.
    #[arg(long, global = true, overrides_with = "kubeconfig")]
    kubeconfig: Option<std::ffi::OsString>,
}

/// Checks whether the program was invoked under one of the names by which kubectl calls the plugin.
pub fn is_called() -> bool {
    is_named(NAME) || is_named(COMPLETER)
}

fn is_named(name: &str) -> bool {
    env::args_os().next().is_some_and(|program| Path::new(&program).file_stem().is_some_and(|stem| stem == name))
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    if !is_named(COMPLETER) {
        return run(Plugin::parse());
    }
    let words: Vec<_> = env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    block_on(async { print(Box::pin(complete::answer(&words)).await.as_bytes()) })
}

fn print(text: &[u8]) -> Result<CommandOutcome, PluginError> {
    io::stdout().write_all(text)?;
    Ok(CommandOutcome::Done)
}

fn block_on(command: impl Future<Output = Result<CommandOutcome, PluginError>>) -> ExitCode {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => exit_code(runtime.block_on(command)),
        Err(error) => fail(&error.to_string(), 1),
    }
}

/// Runs the command, and returns the exit code of the process.
pub fn run(plugin: Plugin) -> ExitCode {
    if let Command::Completion { shell } = plugin.command {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Plugin::command(), NAME, &mut script);
        return exit_code(print(&script));
    }
    let target = Target {
        kubeconfig: plugin.flags.kubeconfig.filter(|it| !it.is_empty()).map(Into::into),
        context: plugin.flags.context.filter(|it| !it.is_empty()),
        namespace: plugin.flags.namespace.filter(|it| !it.is_empty()),
    };
    block_on(async {
        let access = Access::new(target.clone()).await?;
        let mut session = Session { access, terminal: terminal() };
        let is_doctor = matches!(plugin.command, Command::Doctor { .. });
        let shows_status = is_doctor || matches!(plugin.command, Command::Status(_) | Command::Explain { .. });
        let outcome = Box::pin(command(&mut session, &target, plugin.command)).await?;
        if shows_status && !presence::check(&mut session, is_doctor).await? {
            return Ok(CommandOutcome::Failed);
        }
        Ok(outcome)
    })
}

fn exit_code(outcome: Result<CommandOutcome, PluginError>) -> ExitCode {
    match outcome {
        Ok(ended) => ExitCode::from(ended.code()),
        // The reader closed the pipe, as `head` does. That is not an error.
        Err(PluginError::Write(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(PluginError::Call(error)) if error.is_unknown_kind() => {
            fail(&format!("{error}; Baton's CRDs are missing, so check the context, or install Baton"), 1)
        }
        Err(error) => fail(&error.to_string(), error.code()),
    }
}

async fn command(session: &mut Session, target: &Target, command: Command) -> Result<CommandOutcome, PluginError> {
    match command {
        Command::Status(args) => status::run(session, &args.into()).await,
        Command::Topology(args) => topology::run(session, &args.into()).await,
        Command::Explain { cluster, print } => explain::run(session, &cluster, print.output()).await,
        Command::Simulate(Simulate::Kill(args)) => simulate::kill(session, &args.into()).await,
        Command::Doctor { cluster, print } => doctor::run(session, cluster.as_deref(), print.output()).await,
        Command::Switchover(args) => switchover::run(session, &args.into()).await,
        Command::Failover(args) => failover::run(session, &args.into()).await,
        Command::Recover(args) => Box::pin(recover::run(session, &args.into())).await,
        Command::Sql(args) => match sql::SqlArgs::from(args) {
            args if args.terminal => Err(exec(sql::kubectl(&session.access, target, &args).await?)),
            args => {
                let result = Box::pin(load::pipe(session, target, &args)).await;
                load::finish(session, result)
            }
        },
        Command::Load(args) => {
            let result = Box::pin(load::run(session, target, &args.into())).await;
            load::finish(session, result)
        }
        Command::PortForward { cluster, local_port } => port_forward::run(session, target, &cluster, local_port).await,
        Command::Backup(args) => backup::run(session, &args.into()).await,
        Command::Restore(args) => restore::run(session, &args.into()).await,
        Command::RestoreTable(args) => backup::run(session, &args.into()).await,
        Command::TestRestore(args) => backup::run(session, &args.into()).await,
        Command::FindDrop { cluster, search } => Err(in_archiver(session, target, &cluster, search.arguments()).await),
        Command::FindChanges { cluster, search } => {
            Err(in_archiver(session, target, &cluster, search.arguments()).await)
        }
        Command::Repository { cluster, command } => {
            Err(in_archiver(session, target, &cluster, command.arguments()).await)
        }
        Command::Rollout(args) => rollout::run(session, &args.cluster, args.timeout()).await,
        Command::CheckImport(args) => Box::pin(standby::check(session, &args.cluster, args.wait())).await,
        Command::Promote(args) => Box::pin(standby::promote(session, &args.into())).await,
        Command::Demote(args) => Box::pin(standby::demote(session, &args.cluster, args.wait())).await,
        Command::Recopy(args) => standby::recopy(session, &args.cluster, args.yes).await,
        Command::Restart(args) => {
            let wait = (!args.no_wait).then(|| args.rollout.timeout());
            rollout::restart(session, &args.rollout.cluster, wait).await
        }
        Command::RotatePasswords { cluster } => rollout::rotate_passwords(session, &cluster).await,
        Command::Pause(args) => pause::run(session, &args.into_args(true)).await,
        Command::Resume(args) => pause::run(session, &args.into_args(false)).await,
        Command::Maintenance(args) => maintenance::run(session, &args.into()).await,
        Command::Hooks(command) => command.run(session).await,
        Command::Ack(args) => ack::run(session, &args.into()).await,
        Command::History { target, print } => history::run(session, &target, print.output()).await,
        Command::Logs(args) => logs::run(session, &args.into()).await,
        Command::Report(args) => report::run(session, &args.into()).await,
        Command::Completion { .. } => Ok(CommandOutcome::Done),
    }
}

/// Runs `baton repository` in the archiver's pod, and returns only if that fails.
async fn in_archiver(session: &Session, target: &Target, cluster: &str, arguments: Vec<String>) -> PluginError {
    backup::repository_command(&session.access, target, cluster, arguments).await.map_or_else(|error| error, exec)
}

/// Replaces this process with kubectl, and returns only if that fails.
#[cfg(unix)]
fn exec(mut kubectl: std::process::Command) -> PluginError {
    sql::missing_kubectl(std::os::unix::process::CommandExt::exec(&mut kubectl))
}

/// Runs kubectl and exits with its code. Returns only if it cannot start.
#[cfg(windows)]
#[expect(clippy::exit, reason = "Windows cannot replace a process")]
fn exec(mut kubectl: std::process::Command) -> PluginError {
    // Ctrl-C reaches both processes, and only kubectl may act on it.
    let _ignored = tokio::signal::windows::ctrl_c();
    kubectl.status().map_or_else(sql::missing_kubectl, |status| std::process::exit(status.code().unwrap_or(1)))
}

fn terminal() -> Terminal {
    Terminal {
        out: Box::new(io::stdout()),
        notes: Box::new(io::stderr()),
        now: Timestamp::now,
        interrupted: || tokio::signal::ctrl_c().map(drop).boxed(),
        confirm,
        user: env::var(if cfg!(windows) { "USERNAME" } else { "USER" }).unwrap_or_else(|_| "unknown user".to_owned()),
    }
}

/// Asks a yes/no question. Returns `None` if standard input is not a terminal, so piped input cannot confirm.
fn confirm(question: &str) -> Option<bool> {
    if !io::stdin().is_terminal() {
        return None;
    }
    let mut answer = String::new();
    write!(io::stderr(), "{question} [y/N] ").ok()?;
    io::stdin().lock().read_line(&mut answer).ok()?;
    Some(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

/// Prints an error as one line on standard error, and returns `code` as the exit code.
pub fn fail(error: &str, code: u8) -> ExitCode {
    let _ignored = writeln!(std::io::stderr(), "error: {}", printable::line(error));
    ExitCode::from(code)
}
