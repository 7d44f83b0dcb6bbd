//! `volume where`, `use`, `release` and `rm`, and the copy that a backup or a restore means.

use crate::format::{Column, Listing, ago};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Result, bail, ensure};
use clap::{Arg, ArgMatches};
use serde_json::{Value as Json, json};
use shoal_api_client::{Error, query};
use shoal_api_types::swarm::{CopyState, VolumeRecord};

const RECORDS: &str = "/shoal/volume-records";

pub fn locate() -> Leaf {
    Leaf {
        path: &["volume", "where"],
        also: &[],
        about: "Show which nodes have a volume, and which copy is current",
        args: |c| {
            let name = Arg::new("name").value_name("VOLUME");
            Listing::untruncated(Listing::unfiltered_args(c))
                .mut_arg("quiet", |arg| arg.help("Print NODE/VOLUME only"))
                .arg(name.help("A volume or an absolute path, which the nodes are asked for (default: all that are recorded)"))
        },
        run: |s, m| Box::pin(show(s, m)),
    }
}

pub fn choose() -> Leaf {
    Leaf {
        path: &["volume", "use"],
        also: &[],
        about: "Make one node's copy of a volume the one that services use",
        args: |c| name(c, "NODE/VOLUME"),
        run: |s, m| Box::pin(change(s, m, "use")),
    }
}

pub fn release() -> Leaf {
    Leaf {
        path: &["volume", "release"],
        also: &[],
        about: "Let services start without a volume's data, or without one node's copy; no file is deleted",
        args: |c| name(c, "[NODE/]VOLUME"),
        run: |s, m| Box::pin(change(s, m, "release")),
    }
}

/// All records if `name` is empty.
pub async fn list(s: &Session, name: &str) -> Result<Vec<VolumeRecord>, Error> {
    s.client.get(&query(RECORDS, &[("name", name)])).await
}

/// Its id, which is empty outside of a cluster.
pub async fn connected_node(s: &Session) -> Result<String> {
    let info: Json = s.client.get("/info").await?;
    Ok(info["Swarm"]["NodeID"].text().into())
}

async fn show(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = text(m, "name").map(without_slash).unwrap_or_default();
    let mut records = list(s, name).await.map_err(or_older)?;
    ensure!(
        name.is_empty() || !records.is_empty(),
        "no node that responds has the volume {name}"
    );
    records.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    let row = |record: &VolumeRecord| {
        let used = record
            .last_used_at
            .map(|at| ago((at.unix_nanos() / 1_000_000_000) as i64));
        let state = if record.missing {
            "missing"
        } else {
            record.state.name()
        };
        json!({
            "Copy": format!("{}/{}", node_of(record), record.name), "Name": record.name, "Node": node_of(record),
            "State": state, "Epoch": record.epoch.to_string(), "LastUser": record.last_user,
            "Since": used.unwrap_or_default(), "Stack": record.stack,
        })
    };
    let columns = [
        Column("VOLUME", "Name"),
        Column("NODE", "Node"),
        Column("STATE", "State"),
        Column("LAST USER", "LastUser"),
        Column("SINCE", "Since"),
    ];
    Listing::show(m, &columns, "Copy", records.iter().map(row).collect())
}

async fn change(s: &Session, m: &ArgMatches, verb: &str) -> Result<u8> {
    let given = required(m, "name")?;
    // A host path begins with a slash of its own.
    let (node, name) = given
        .split_once('/')
        .filter(|(node, _)| !node.is_empty())
        .unwrap_or(("", given));
    ensure!(
        !name.is_empty() && (verb == "release" || !node.is_empty()),
        "invalid volume {given:?}: expected NODE/VOLUME or NODE//PATH; `shoal volume where` lists the copies"
    );
    let path = query(
        &format!("{RECORDS}/{verb}"),
        &[("name", without_slash(name)), ("node", node)],
    );
    s.client.post(&path).await.map_err(or_older)?;
    println!("{given}");
    Ok(0)
}

pub async fn remove(s: &Session, m: &ArgMatches) -> Result<u8> {
    let remove = async |name: &str| {
        if let Some((node, path)) = name.split_once("//").filter(|(node, _)| !node.is_empty()) {
            return Err(Error::Target(format!(
                "/{path} is a host path, not a volume: give it up with `shoal volume release {name}`, and delete it on {node} yourself"
            )));
        }
        let path = query(
            &format!("/volumes/{}", crate::parse::segment(name)?),
            &[("force", flag(m, "force"))],
        );
        let mut result = s.client.delete(&path).await;
        if let Err(Error::Daemon { status: 404, message }) = &mut result
            && !crate::stand_in::is_docker()
        {
            message.extend(other_copies(s, name).await);
        }
        result
    };
    each(&crate::parse::list(m, "names"), remove).await
}

/// Completes the error for a volume that the connected node lacks.
async fn other_copies(s: &Session, name: &str) -> Option<String> {
    let copies = Copies::of(s, name).await.ok()?;
    let others = copies.records.iter().filter(|record| {
        record.node_id != copies.connected && !record.node.is_empty() && record.state != CopyState::Reserved
    });
    let nodes: Vec<&str> = others.map(node_of).collect();
    Some(format!(
        " on this node; it is on {}: use `shoal volume rm {}/{name}`",
        nodes.join(", "),
        nodes.first()?
    ))
}

fn without_slash(name: &str) -> &str {
    name.strip_suffix('/')
        .filter(|rest| !rest.is_empty())
        .unwrap_or(name)
}

fn or_older(error: Error) -> anyhow::Error {
    match &error {
        Error::Daemon { status: 404, message } if message == "page not found" => {
            anyhow::anyhow!(
                "the connected node or the leader runs a release without volume records: upgrade it"
            )
        }
        _ => error.into(),
    }
}

/// A removed node has only its id.
fn node_of(record: &VolumeRecord) -> &str {
    if record.node.is_empty() {
        &record.node_id
    } else {
        &record.node
    }
}

/// The copies of one volume, seen from the connected node. There are none outside of a cluster, or in one without records.
pub struct Copies<'a> {
    name: &'a str,
    connected: String,
    records: Vec<VolumeRecord>,
    /// False if the cluster could not be asked.
    pub are_known: bool,
}

impl<'a> Copies<'a> {
    pub async fn of(s: &Session, name: &'a str) -> Result<Self> {
        let connected = connected_node(s).await?;
        let listed = if connected.is_empty() {
            Ok(Vec::new())
        } else {
            list(s, name).await
        };
        let are_known = listed.is_ok();
        let records = listed.unwrap_or_else(|error| {
            // A cluster without a leader must not prevent a backup or a restore.
            if !matches!(error.status(), Some(403 | 404 | 501)) {
                eprintln!("warning: could not check which node has the volume {name}: {error}");
            }
            Vec::new()
        });
        Ok(Self {
            name,
            connected,
            records,
            are_known,
        })
    }

    fn local(&self) -> Option<CopyState> {
        let local = self
            .records
            .iter()
            .find(|record| record.node_id == self.connected);
        local
            .map(|record| record.state)
            .filter(|state| *state != CopyState::Reserved)
    }

    /// The other nodes whose copies are more likely to be meant than the connected node's.
    fn elsewhere(&self) -> Vec<&str> {
        let having = |state| -> Vec<&str> {
            let records = self
                .records
                .iter()
                .filter(|record| record.state == state && !record.node.is_empty());
            records.map(node_of).collect()
        };
        match (self.local(), having(CopyState::Current)) {
            (Some(CopyState::Current | CopyState::External), _) => Vec::new(),
            (None, current) if current.is_empty() => having(CopyState::Found),
            (_, current) => current,
        }
    }

    /// The node to back up; empty for the connected one.
    pub fn source(&self) -> Result<String> {
        let (name, others) = (self.name, self.elsewhere());
        match (self.local(), &others[..]) {
            (_, []) => Ok(String::new()),
            (None, [node]) => {
                eprintln!("note: volume {name} is on {node}");
                Ok((*node).into())
            }
            // Plain containers may use a volume of the same name.
            (Some(CopyState::Found), _) => {
                eprintln!(
                    "warning: this is the connected node's volume {name}; services use the one on {}",
                    others.join(", ")
                );
                Ok(String::new())
            }
            _ => bail!(
                "volume {name} is on {}: name the node, as in {}/{name}",
                others.join(", "),
                others[0]
            ),
        }
    }

    pub fn check_local_restore(&self) -> Result<()> {
        let (name, others) = (self.name, self.elsewhere());
        let Some(first) = others.first() else {
            return Ok(());
        };
        bail!(
            "volume {name} is on {}, and nothing was restored: name the node to restore it on, as in {first}/{name}",
            others.join(", ")
        )
    }

    /// Makes the copy on `node` the current one. Replicas that have a copy each keep theirs.
    pub async fn adopt_restored(&self, s: &Session, node: &str) -> Result<()> {
        let (name, node) = (self.name, if node.is_empty() { &self.connected } else { node });
        let is_target = |record: &&VolumeRecord| record.node == node || record.node_id.starts_with(node);
        let before = self.records.iter().find(is_target);
        if self.records.is_empty() || before.is_some_and(|record| record.state == CopyState::Current) {
            return Ok(());
        }
        let path = query(&format!("{RECORDS}/use"), &[("name", name), ("node", node)]);
        s.client.post(&path).await.map_err(|error| {
            anyhow::anyhow!(
                "the restored data is NOT in use: services keep using another copy of volume {name}: {error}\n\
                 To switch to it, run `shoal service stop` for these services, `shoal volume use {node}/{name}`, and `shoal service start`"
            )
        })
    }
}

/// The flag that confirms a change which the daemon's guard refuses.
pub fn leave_data_arg() -> clap::Arg {
    crate::parse::many(
        "leave-data",
        "Confirm that a service stops using this data, named as in the refusal; no file is deleted",
    )
}
