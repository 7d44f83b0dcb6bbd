//! `shoald`: one host's daemon. Options, assembly, shutdown; the only crate that knows all others.
//!
//! It reads its configuration, opens the engine (which recovers whatever an earlier life left), joins its cluster again
//! if it is in one, serves the Docker API on its sockets, and waits for signals. It decides nothing itself.

mod args;
mod assemble;
mod authz;
mod builds;
mod config;
mod cri;
mod dashboard;
mod discovery;
mod engine_config;
mod host;
mod host_shutdown;
mod listen;
mod logging;
mod memory;
mod networks;
mod options;
mod pidfile;
mod plugins;
mod reload;
mod report;
mod rootless;
mod signals;
mod start_failure;
mod systemd_notify;
mod watchdog;

use config::Loaded;
use std::process::ExitCode;

fn main() -> ExitCode {
    if shoal_node_rootless::holder::is_invoked() {
        let Err(error) = shoal_node_rootless::holder::run();
        eprintln!("{error:#}");
        return ExitCode::FAILURE;
    }
    if shoal_node_standby::renewer::is_invoked() {
        return shoal_node_standby::renewer::run().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    if shoal_node_engine::fallback_resolver::is_invoked() {
        return shoal_node_engine::fallback_resolver::run().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    let clients = start_failure::WaitingClients::find();
    let matches = args::command().get_matches();
    let args = rootless::detect().and_then(|()| args::read(&matches).map_err(anyhow::Error::msg));
    if let Ok(args) = &args
        && args.stop_containers
        && !args.validate
    {
        return match host_shutdown::stop_containers(args) {
            Ok(()) => ExitCode::SUCCESS,
            Err(e) => {
                eprintln!("could not stop containers: {e:#}");
                ExitCode::FAILURE
            }
        };
    }
    let loaded = match args.and_then(|args| {
        let validate = args.validate;
        let loaded = config::load(&args)?;
        Ok((loaded, validate))
    }) {
        Ok((loaded, true)) => {
            if let Some(warning) = config::hidden::warning(&loaded.args) {
                eprintln!("WARNING: {warning}");
            }
            // Where dockerd says it.
            eprintln!("configuration OK");
            return ExitCode::SUCCESS;
        }
        Ok((loaded, false)) => loaded,
        Err(e) => {
            eprintln!("{e:#}");
            clients.refuse(&format!("failed to start daemon: {e:#}"));
            return ExitCode::FAILURE;
        }
    };
    memory::configure_allocator();
    logging::start(&loaded.config);
    match start(loaded) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            // The text of a second daemon begins with these words already.
            let text = shoal_api_types::os_error::reword(&describe(&e)).into_owned();
            let text = match text.starts_with("failed to start daemon") {
                true => text,
                false => format!("failed to start daemon: {text}"),
            };
            tracing::error!("{text}");
            eprintln!("{text}");
            clients.refuse(&text);
            ExitCode::FAILURE
        }
    }
}

/// Joins an error with its causes. Many errors, such as the builder's, end with their cause already.
fn describe(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.ends_with(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

fn start(loaded: Loaded) -> anyhow::Result<()> {
    let hidden = config::hidden::warning(&loaded.args);
    for warning in loaded.warnings.iter().chain(&hidden) {
        tracing::warn!("{warning}");
    }
    if let Err(e) = shoal_node_drivers_shim::raise_descriptors() {
        tracing::warn!("could not raise the limit of open files: {e}");
    }
    // Before anything is touched: a wrong socket must not leave a half-started daemon.
    let sockets = listen::sockets(&loaded.config)?;
    let pidfile = Some(&loaded.config.pidfile).filter(|path| !path.as_os_str().is_empty());
    let _pidfile = pidfile.map(|path| pidfile::take(path)).transpose()?;
    rootless::enter(&loaded.config)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("shoald")
        .build()?;
    let result = runtime.block_on(assemble::run(loaded, sockets));
    rootless::release();
    // Blocking work that is still under way belongs to requests that were cut off.
    runtime.shutdown_background();
    result
}

#[cfg(test)]
mod tests {
    use super::describe;

    #[test]
    fn a_cause_is_printed_once() {
        let error = shoal_node_builder::Error::io("open /data", std::io::Error::other("disk full"));
        let error = anyhow::Error::new(error).context("could not open the builder");
        assert_eq!(
            describe(&error),
            "could not open the builder: could not open /data: disk full"
        );
    }
}
