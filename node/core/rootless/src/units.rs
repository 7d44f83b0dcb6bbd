//! The systemd user units of `shoal rootless install`. They correspond to the system's units in `deploy`.

use crate::UserDirectories;
use std::path::Path;

pub const DAEMON: &str = "shoald.service";
pub const SHUTDOWN: &str = "shoal-shutdown.service";
/// The beginning of each unit that may be replaced or removed.
pub const MARKER: &str = "# Written by `shoal rootless install`";

/// Returns each unit's name and text. `search_path` is the user's `PATH`, in which the required programs were found.
pub fn render(
    shoald: &Path,
    directories: &UserDirectories,
    search_path: &str,
) -> [(&'static str, String); 2] {
    let header = format!("{MARKER}, which replaces it. Make changes with `systemctl --user edit`.");
    let program = quote(&shoald.to_string_lossy());
    // systemd expands variables in arguments, but not in the program's path.
    let argument = program.replace('$', "$$");
    let absolute: Vec<_> = search_path
        .split(':')
        .filter(|dir| dir.starts_with('/'))
        .collect();
    let path = quote(&format!("PATH={}", absolute.join(":")));
    let [config, data] = settings(directories);
    let common =
        format!("Environment={config}\nEnvironment={data}\nEnvironment={path}\nSyslogIdentifier=shoald");
    let daemon = format!(
        "{header}
[Unit]
Description=Shoal, a Docker engine without root
Documentation=man:shoald(8)
Wants={SHUTDOWN}
After=dbus.service

[Service]
Type=notify
{common}
ExecStart={program}
ExecReload=/bin/kill -s HUP $MAINPID
TimeoutStartSec=0
TimeoutStopSec=120
Restart=always
RestartSec=2
WatchdogSec=120
WatchdogSignal=SIGKILL
TasksMax=infinity
# Containers and their shims outlive the daemon.
KillMode=process

[Install]
WantedBy=default.target
"
    );
    let shutdown = format!(
        r#"{header}
# Stops the containers at shutdown if the daemon is not running. Stopping it at any other time does nothing.
[Unit]
Description=Shoal's containers, stopped at shutdown
Documentation=man:shoald(8)
Before={DAEMON}
After=dbus.service

[Service]
Type=oneshot
RemainAfterExit=yes
{common}
ExecStop=/bin/sh -c '[ "$$(systemctl --user is-system-running)" != stopping ] || exec "$$0" --stop-containers' {argument}
TimeoutStopSec=infinity
"#
    );
    [(DAEMON, daemon), (SHUTDOWN, shutdown)]
}

/// Finds a setting of an installed unit that differs from `directories`. Replacing it would hide the user's data.
pub fn other_directory<'a>(unit: &'a str, directories: &UserDirectories) -> Option<&'a str> {
    let current = settings(directories);
    unit.lines()
        .filter_map(|line| line.strip_prefix("Environment="))
        .find(|setting| setting.starts_with("\"XDG_") && !current.iter().any(|own| own == setting))
}

fn settings(directories: &UserDirectories) -> [String; 2] {
    [("CONFIG", &directories.config), ("DATA", &directories.data)]
        .map(|(kind, dir)| quote(&format!("XDG_{kind}_HOME={}", dir.display())))
}

fn quote(text: &str) -> String {
    let escaped = text
        .replace('\\', r"\\")
        .replace('"', "\\\"")
        .replace('\n', r"\n")
        .replace('\r', r"\r")
        .replace('%', "%%");
    format!("\"{escaped}\"")
}
