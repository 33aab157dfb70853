//! Entry point of `kubectl-baton`.

use clap::Parser;

fn main() -> std::process::ExitCode {
    baton_plugin::cli::run(Parser::parse())
}
