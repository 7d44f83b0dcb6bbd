//! This daemon's nftables rules: one table of its own in nftables.
//!
//! Rules change only when networks do, and only those of that network; a published port is an element of a map, so that adding or removing one is a
//! small transaction whatever else there is. Every rule carries a digest of itself in its comment: reading back the
//! comments tells whether the chains are ours and unchanged.

mod elements;
mod handles;
mod message;
mod orphans;
pub(crate) mod private;
mod resolver;
mod ruleset;
mod user;
mod visits;
mod watch;

use parking_lot::Mutex;
use shoal_node_core_network::netplan::{Change, Rules};
use shoal_node_core_network::visits::Ages;

use crate::error::{Error, Result};
use crate::netlink::{Family, Request, Socket};

use handles::Handles;
pub(crate) use message::{
    APPEND, CHAIN_POLICY, ChainName, FAMILY_INET, FAMILY_IP, FAMILY_IP6, HEAD_BYTES, Kind, RULE_EXPRESSIONS,
    begin_batch, dump_request, end_batch, rule_handle, set_rule_protocol,
};
pub use orphans::delete_orphans;
pub(crate) use resolver::{add_docker_resolver_rules, lead_to_resolver};
pub use user::{USER_TABLE, ensure_user_chains};
pub use watch::{Touched, Watch};

/// The name of a daemon's table; `sid` is its short id. The family is `inet`.
pub fn table_name(sid: &str) -> String {
    format!("shoal-{sid}")
}

/// A handle on the table. It need not exist yet.
#[derive(Debug)]
pub struct Nft {
    table: String,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    socket: Socket,
    /// What the kernel is known to have. `None` until it was read or written, and after a doubt.
    known: Option<Rules>,
    /// Of the rules of `known`. `None` after the chains were written whole, until a change needs them.
    handles: Option<Handles>,
}

impl Nft {
    /// Of the calling thread's network namespace.
    pub fn open(table: impl Into<String>) -> Result<Nft> {
        let socket = Socket::open(Family::Netfilter)?;
        Ok(Nft {
            table: table.into(),
            state: Mutex::new(State {
                socket,
                known: None,
                handles: None,
            }),
        })
    }

    pub fn table(&self) -> &str {
        &self.table
    }

    /// Makes the table as `wanted`, in one transaction, by the smallest change. What the kernel has is read first when it
    /// is not known, and again when the change does not fit (somebody else was at the table). Answers whether anything
    /// had to change.
    pub fn converge(&self, wanted: &Rules) -> Result<bool> {
        let mut state = self.state.lock();
        if let Some(known) = state.known.take() {
            let change = known.change_to(wanted);
            if change.is_empty() {
                state.known = Some(known);
                return Ok(false);
            }
            match self.apply(&mut state, &change, &known, wanted) {
                Ok(()) => {
                    state.known = Some(wanted.clone());
                    return Ok(true);
                }
                Err(e) if is_surprise(&e) => {}
                Err(e) => return Err(e),
            }
        }
        self.converge_read(&mut state, wanted)
    }

    /// As [`Nft::converge`], but never trusts what is known: for the slow full check, and after a notice of [`Watch`].
    pub fn recheck(&self, wanted: &Rules) -> Result<bool> {
        let mut state = self.state.lock();
        state.known = None;
        self.converge_read(&mut state, wanted)
    }

    /// Removes the table with all that is in it; one that is not there is no error.
    pub fn delete_table(&self) -> Result<()> {
        let mut state = self.state.lock();
        state.known = None;
        let mut request = Request::new();
        message::begin_batch(&mut request);
        message::delete_table(&mut request, &self.table);
        message::end_batch(&mut request);
        match state
            .socket
            .transact(&mut request, |_| format!("delete nftables table {}", self.table))
        {
            Err(e) if !e.is_not_found() => Err(e),
            _ => Ok(()),
        }
    }

    /// Lists recent clients whose replies would not leave by the interface by which they came.
    pub fn stray_clients(&self) -> Result<Vec<std::net::Ipv4Addr>> {
        let found = visits::read(&mut self.state.lock().socket, &self.table, &visits::STRAYS)?;
        Ok(found.keys().map(|client| *client.ip()).collect())
    }

    /// Returns when the containers behind published ports were last tried, and when they last accepted a connection.
    pub fn handshakes(&self) -> Result<(Ages, Ages)> {
        let read = |set| visits::read(&mut self.state.lock().socket, &self.table, &set);
        Ok((read(visits::TRIED)?, read(visits::ACCEPTED)?))
    }

    /// Whether other daemons have tables here.
    pub fn has_other_daemons(&self) -> Result<bool> {
        let tables = orphans::list(&mut self.state.lock().socket)?;
        let other =
            |name: &str| name.starts_with("shoal-") && name != USER_TABLE && !name.starts_with(&self.table);
        Ok(tables.iter().any(|(_, name)| other(name)))
    }

    /// A watch for changes to the table by anybody but this handle.
    pub fn watch(&self) -> Result<Watch> {
        // The socket has a number only once it sent something.
        let mut state = self.state.lock();
        let _ = elements::read(&mut state.socket, &self.table)?;
        Watch::open(&self.table, state.socket.port())
    }

    fn converge_read(&self, state: &mut State, wanted: &Rules) -> Result<bool> {
        let mut last = None;
        // Twice: somebody may change the table between our reading and our writing.
        for _ in 0..3 {
            let shown = self.read(state, wanted)?;
            let change = match &shown {
                Some(shown) => shown.change_to(wanted),
                None => Change::default(),
            };
            if shown.is_some() && change.is_empty() {
                state.known = Some(wanted.clone());
                return Ok(false);
            }
            let done = match shown {
                Some(shown) => self.apply(state, &change, &shown, wanted),
                None => {
                    state.handles = None;
                    self.replace(&mut state.socket, wanted)
                }
            };
            match done {
                Ok(()) => {
                    state.known = Some(wanted.clone());
                    return Ok(true);
                }
                Err(e) if is_surprise(&e) => last = Some(e),
                Err(e) => return Err(e),
            }
        }
        Err(last
            .unwrap_or_else(|| Error::Invalid(format!("nftables table {} cannot be converged", self.table))))
    }

    /// What the kernel has, when its chains are those of `wanted`; `None` when they must be written anew.
    fn read(&self, state: &mut State, wanted: &Rules) -> Result<Option<Rules>> {
        let socket = &mut state.socket;
        state.handles = self.read_handles(socket, wanted)?;
        if state.handles.is_none() || !message::has_chains(socket, &self.table, ruleset::CHAINS)? {
            return Ok(None);
        }
        let Some(published) = elements::read(socket, &self.table)? else {
            return Ok(None);
        };
        Ok(Some(Rules {
            published,
            ..wanted.clone()
        }))
    }

    /// Returns `None` unless the kernel has exactly these rules.
    fn read_handles(&self, socket: &mut Socket, rules: &Rules) -> Result<Option<Handles>> {
        let written = message::read_rules(socket, &self.table)?;
        Ok(written.and_then(|written| Handles::verify(written, rules)))
    }

    /// Changes a table that has the rules of `before`.
    fn apply(&self, state: &mut State, change: &Change, before: &Rules, wanted: &Rules) -> Result<()> {
        let mut request = Request::new();
        message::begin_batch(&mut request);
        let mut handles = state.handles.take();
        if change.chains {
            if handles.is_none() {
                handles = self.read_handles(&mut state.socket, before)?;
            }
            handles = handles.and_then(|mut handles| {
                handles.change(&mut request, &self.table, before, wanted)?;
                Some(handles)
            });
        }
        if change.chains && handles.is_none() {
            for chain in ruleset::CHAINS {
                message::flush_chain(&mut request, &self.table, chain.name);
            }
            for rule in ruleset::rules(wanted) {
                message::add_rule(&mut request, &self.table, &rule);
            }
        }
        elements::remove(&mut request, &self.table, &change.remove);
        elements::add(&mut request, &self.table, &change.add);
        // An empty batch gets no answer.
        if request.len() > 1 {
            message::end_batch(&mut request);
            let what = |_| format!("update nftables table {}", self.table);
            let echoed = state
                .socket
                .transact_echoed(&mut request, what)
                .inspect_err(|_| {
                    // Discards what is left of an answer that overflowed the socket's buffer.
                    let _ = state.socket.notices();
                })?;
            handles.iter_mut().for_each(|handles| handles.record(&echoed));
        }
        state.handles = handles;
        Ok(())
    }

    /// Replaces whatever there is by a whole new table; no packet sees a moment without one.
    fn replace(&self, socket: &mut Socket, wanted: &Rules) -> Result<()> {
        let mut request = Request::new();
        message::begin_batch(&mut request);
        // Made first, so that there is one to delete.
        message::add_table(&mut request, &self.table);
        message::delete_table(&mut request, &self.table);
        message::add_table(&mut request, &self.table);
        elements::add_maps(&mut request, &self.table);
        visits::add_sets(&mut request, &self.table);
        for chain in ruleset::CHAINS {
            message::add_chain(&mut request, &self.table, chain);
        }
        for rule in ruleset::rules(wanted) {
            message::add_rule(&mut request, &self.table, &rule);
        }
        let published: Vec<_> = wanted.published.iter().copied().collect();
        elements::add(&mut request, &self.table, &published);
        message::end_batch(&mut request);
        socket.transact(&mut request, |_| format!("write nftables table {}", self.table))
    }
}

/// A refusal that says the table is not what we thought.
fn is_surprise(error: &Error) -> bool {
    matches!(
        error.errno(),
        Some(libc::ENOENT | libc::EEXIST | libc::EBUSY | libc::EAGAIN | libc::EINTR | libc::ENOBUFS)
    )
}
