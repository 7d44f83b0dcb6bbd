//! The program `shoal`. Its code is a library, so that tests can read the table of commands.

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), ", commit ", env!("SHOAL_COMMIT"));

fn main() -> std::process::ExitCode {
    shoal_cli_platform::run_main(|| shoal_cli::run(VERSION))
}
