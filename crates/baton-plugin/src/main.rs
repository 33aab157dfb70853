//! Entry point of `kubectl-baton`.

fn main() -> std::process::ExitCode {
    baton_plugin::cli::main()
}
