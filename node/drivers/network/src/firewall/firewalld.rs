//! Puts bridges into firewalld's zone `trusted`, over D-Bus: newer versions lock their nftables table against other programs.
//!
//! Only the runtime configuration changes. A zone of our own would need a reload, which discards the administrator's runtime rules.

use super::dbus::{Bus, Method, Reply};
use crate::error::{Error, Result};
use crate::nft::{ChainName, FAMILY_INET};

/// Exists while firewalld runs with its nftables backend. With the iptables backend it is handled like any other iptables user.
pub(super) const CHAIN: ChainName<'static> = ChainName {
    family: FAMILY_INET,
    table: "firewalld",
    chain: "filter_FORWARD",
};
const ZONE: &str = "trusted";
const DEFAULT_ZONE: &str = "";
/// The priority identifies our rules, and puts them after the administrator's.
const PORT_RULE: &str = r#"rule priority="23130" port "#;

pub(super) struct Firewalld(Bus);

impl Firewalld {
    pub fn connect() -> Result<Firewalld> {
        let bus = Bus::system().map_err(|e| Error::io("connect to the system D-Bus for firewalld", e))?;
        Ok(Firewalld(bus))
    }

    /// Adds those of the interfaces that are not in the zone yet.
    pub fn trust(&mut self, interfaces: &[String]) -> Result<()> {
        let present = self.call("getInterfaces", &[ZONE], &[])?;
        let mut missing = interfaces.iter().filter(|interface| !present.contains(interface));
        missing.try_for_each(|interface| self.add(interface))
    }

    /// An interface that is in another zone was put there on purpose, and stays.
    pub fn add(&mut self, interface: &str) -> Result<()> {
        if self
            .call("getZoneOfInterface", &[interface], &[])?
            .concat()
            .is_empty()
        {
            self.call(
                "addInterface",
                &[ZONE, interface],
                &["ZONE_ALREADY_SET", "ZONE_CONFLICT"],
            )?;
        }
        Ok(())
    }

    pub fn remove(&mut self, interface: &str) -> Result<()> {
        let harmless = ["UNKNOWN_INTERFACE", "ZONE_CONFLICT"];
        self.call("removeInterface", &[ZONE, interface], &harmless)
            .map(drop)
    }

    /// Leaves our rules for exactly these TCP ports in the default zone.
    pub fn open_ports(&mut self, ports: &[u16]) -> Result<()> {
        let rule = |port| format!(r#"{PORT_RULE}port="{port}" protocol="tcp" accept"#);
        let wanted: Vec<String> = ports.iter().map(rule).collect();
        let present = self.call("getRichRules", &[DEFAULT_ZONE], &[])?;
        for rule in present
            .iter()
            .filter(|rule| rule.starts_with(PORT_RULE) && !wanted.contains(rule))
        {
            self.call("removeRichRule", &[DEFAULT_ZONE, rule], &["NOT_ENABLED"])?;
        }
        for rule in wanted.iter().filter(|rule| !present.contains(rule)) {
            let no_timeout = Some(0);
            self.call_with(
                "addRichRule",
                &[DEFAULT_ZONE, rule],
                no_timeout,
                &["ALREADY_ENABLED"],
            )?;
        }
        Ok(())
    }

    /// `harmless` lists the error codes of firewalld that count as success.
    fn call(&mut self, name: &str, arguments: &[&str], harmless: &[&str]) -> Result<Vec<String>> {
        self.call_with(name, arguments, None, harmless)
    }

    fn call_with(
        &mut self,
        name: &str,
        arguments: &[&str],
        last: Option<i32>,
        harmless: &[&str],
    ) -> Result<Vec<String>> {
        let method = Method {
            destination: "org.fedoraproject.FirewallD1",
            path: "/org/fedoraproject/FirewallD1",
            interface: "org.fedoraproject.FirewallD1.zone",
            name,
        };
        let what = || format!("call {name}({}) of firewalld", arguments.join(", "));
        match self
            .0
            .call(&method, arguments, last)
            .map_err(|e| Error::io(what(), e))?
        {
            Reply::Strings(strings) => Ok(strings),
            Reply::Error(text) if harmless.iter().any(|code| text.starts_with(code)) => Ok(Vec::new()),
            Reply::Error(text) => Err(Error::Invalid(format!("{}: {text}", what()))),
        }
    }
}
