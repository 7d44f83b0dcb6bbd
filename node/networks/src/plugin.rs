//! Network and IPAM drivers that are plugins. There is no code for them: whoever asks for one is told so.

use shoal_api_backend::{Class, Error};
use shoal_node_drivers_plugins::Directories;

/// Why no network can be made with a driver that is none of ours.
pub fn refusal(driver: &str) -> Error {
    refusal_in(&Directories::default(), driver)
}

fn refusal_in(directories: &Directories, driver: &str) -> Error {
    match directories.find(driver) {
        Ok(_) => Error::new(
            Class::NotImplemented,
            format!(
                "plugin {driver:?} is there, but networks cannot be made by plugins: use bridge, macvlan, ipvlan or overlay"
            ),
        ),
        Err(_) => Error::not_found(format!("plugin {driver:?} not found")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_that_is_there_is_told_from_none() {
        let dir = tempfile::tempdir().expect("a directory");
        let directories = Directories {
            sockets: Vec::new(),
            descriptions: vec![dir.path().to_owned()],
        };
        std::fs::write(dir.path().join("weave.spec"), "unix:///run/weave.sock").expect("written");
        assert!(
            refusal_in(&directories, "weave")
                .message
                .contains("is there, but")
        );
        assert_eq!(
            refusal_in(&directories, "none").message,
            "plugin \"none\" not found"
        );
    }
}
