//! The program `shoal`. Its code is a library, so that tests can read the table of commands.

fn main() -> std::process::ExitCode {
    shoal_cli_platform::run_main(shoal_cli::run)
}
