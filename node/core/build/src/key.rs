//! What a step's result depends on, as one digest, and why it differs from an earlier one.

use crate::options::Network;
use crate::remote::without_passwords;
use crate::step::{Copy, Input, Mount, MountKind, Op, Run, Source, Step};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// Changes when steps of the same key would do something else than before.
const VERSION: &str = "1";
/// Longer texts are kept as their digests.
const TEXT_MAX: usize = 200;

/// Equal digests: equal results. What it was made of is kept beside it, so that a miss can be explained.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// `sha256:…`.
    pub digest: String,
    pub made_of: Vec<Ingredient>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ingredient {
    /// `ARG VERSION`, `COPY package.json`.
    pub name: String,
    /// A text of at most 200 bytes, or a digest.
    pub value: String,
}

const PARENT: &str = "the step before";
/// Keys of 0.2.0 lack this. It is added where the builders differ and for the flags that 0.2.0 applied wrongly; a plain COPY
/// keeps its key, so that stored caches stay in use.
const COPY_RULES: &str = "rules for copying";

/// `parent` is the digest of the parent's key, and `inputs` has one digest for each input of the step: of the names, types,
/// modes, owners and bytes of what it selects, or the commit of a git repository.
///
/// Not in it: values of secrets and proxies, ids of caches, addresses of hosts, names of steps.
pub fn key(step: &Step, parent: Option<&str>, inputs: &[String]) -> Key {
    let mut mix = Mix {
        hash: Sha256::new(),
        made_of: Vec::new(),
    };
    mix.add("version", VERSION);
    mix.add("platform", &step.platform.to_string());
    // A deployer controls what no key covers, such as imported caches, and could plant a result for others.
    mix.unusual("stack", step.stack.clone().unwrap_or_default());
    mix.add(PARENT, parent.unwrap_or("nothing"));
    match &step.op {
        Op::Image { digest, .. } => mix.add("FROM", digest),
        Op::Run(run) => mix.run(run),
        Op::Copy(copy) => mix.copy(copy),
        Op::Workdir(workdir) => {
            mix.add("WORKDIR", &workdir.path);
            mix.add("USER", &workdir.user);
        }
    }
    for (input, digest) in step.inputs.iter().zip(inputs) {
        mix.add(&without_passwords(&named(input)), digest);
    }
    Key {
        digest: format!("sha256:{}", hex::encode(mix.hash.finalize())),
        made_of: mix.made_of,
    }
}

/// `COPY package.json`: what the digest of an input is of.
fn named(input: &Input) -> String {
    let path = input.path.trim_start_matches('/');
    let path = if path.is_empty() { "." } else { path };
    let kept = input
        .kept
        .as_ref()
        .map(|kept| format!("/./{kept}"))
        .unwrap_or_default();
    let unpacked = if input.unpack { " unpacked" } else { "" };
    match &input.from {
        Source::Context => format!("COPY {path}{kept}{unpacked}"),
        Source::Named(name) => format!("COPY --from={name} {path}{kept}"),
        Source::Step(_) => format!("COPY --from … {path}{kept}"),
        Source::Empty => "nothing".into(),
        Source::Url(url) => format!("ADD {}{unpacked}", url.url),
        Source::Git(git) => {
            let times = if git.commit_time { " mtime=commit" } else { "" };
            format!("ADD {} {} {}{times}", git.remote, git.directory, git.keep_git_dir)
        }
    }
}

/// Options that change what a step sees. Empty for the defaults.
fn mount_options(mount: &Mount) -> String {
    match &mount.kind {
        MountKind::Secret { id, required, .. }
            if *required || mount.target.rsplit('/').next() != Some(id.as_str()) =>
        {
            format!("id={id},required={required}")
        }
        MountKind::Ssh { id, required, .. } if *required || id != "default" => {
            format!("id={id},required={required}")
        }
        MountKind::Cache { uid, gid, mode, .. } if (*uid, *gid, *mode) != (0, 0, 0o755) => {
            format!("uid={uid},gid={gid},mode={mode:o}")
        }
        MountKind::Tmpfs { read_only: true, .. } => "ro".into(),
        _ => String::new(),
    }
}

struct Mix {
    hash: Sha256,
    made_of: Vec<Ingredient>,
}

impl Mix {
    fn add(&mut self, name: &str, value: &str) {
        for text in [name, value] {
            self.hash.update((text.len() as u64).to_le_bytes());
            self.hash.update(text);
        }
        let value = match value.len() > TEXT_MAX {
            true => format!("sha256:{}", hex::encode(Sha256::digest(value))),
            false => value.to_owned(),
        };
        self.made_of.push(Ingredient {
            name: name.to_owned(),
            value,
        });
    }

    /// What is not the usual, so that keys survive options that come later.
    fn unusual(&mut self, name: &str, value: String) {
        if !value.is_empty() {
            self.add(name, &value);
        }
    }

    fn run(&mut self, run: &Run) {
        self.add("RUN", &run.args.join(" "));
        // Where each argument ends.
        let ends: Vec<String> = run.args.iter().map(|arg| arg.len().to_string()).collect();
        self.add("arguments", &ends.join(" "));
        let declared: BTreeSet<&str> = run.declared.iter().map(String::as_str).collect();
        for entry in run.env.iter() {
            let (name, value) = entry.split_once('=').unwrap_or((entry, ""));
            let kind = if declared.contains(name) { "ARG" } else { "ENV" };
            self.add(&format!("{kind} {name}"), value);
        }
        self.add("WORKDIR", &run.cwd);
        self.add("USER", &run.user);
        for mount in &run.mounts {
            let kind = match &mount.kind {
                MountKind::Bind { input, writable } => format!("bind {input} {writable}"),
                MountKind::Cache { input, read_only, .. } => format!("cache {input:?} {read_only}"),
                MountKind::Tmpfs { size, .. } => format!("tmpfs {size}"),
                MountKind::Secret {
                    env, uid, gid, mode, ..
                } => format!("secret {env:?} {uid}:{gid} {mode:o}"),
                MountKind::Ssh { uid, gid, mode, .. } => format!("ssh {uid}:{gid} {mode:o}"),
                MountKind::Script(text) => text.to_string(),
            };
            self.add(&format!("mount {}", mount.target), &kind);
            self.unusual(
                &format!("options of mount {}", mount.target),
                mount_options(mount),
            );
        }
        // Releases up to 0.2.0 showed a step its host name in other places, so their results are not reused.
        if run
            .args
            .iter()
            .any(|arg| arg.contains("hostname") || arg.contains("HOSTNAME"))
        {
            self.add("version", "host name 2");
        }
        let devices: Vec<&str> = run.devices.iter().map(|device| &*device.name).collect();
        self.unusual("devices", devices.join(" "));
        self.unusual("VOLUME", run.volumes.join("\n"));
        let sandbox = &run.sandbox;
        self.unusual(
            "network",
            match &run.network {
                Network::Default => String::new(),
                Network::None => "none".into(),
                Network::Host => "host".into(),
                Network::Named(name) => format!("named {name}"),
            },
        );
        self.unusual(
            "security",
            if run.insecure {
                "insecure".into()
            } else {
                String::new()
            },
        );
        self.unusual("hostname", sandbox.hostname.clone());
        let hosts: Vec<&str> = sandbox.hosts.iter().map(|(name, _)| &**name).collect();
        self.unusual("added hosts", hosts.join(" "));
        let size = if sandbox.shm_size == 0 {
            String::new()
        } else {
            sandbox.shm_size.to_string()
        };
        self.unusual("size of /dev/shm", size);
        let ulimits = sandbox
            .ulimits
            .iter()
            .map(|limit| format!("{}={}:{}", limit.name, limit.soft, limit.hard));
        self.unusual("ulimits", ulimits.collect::<Vec<_>>().join(" "));
        self.unusual("parent control group", sandbox.cgroup_parent.clone());
    }

    fn copy(&mut self, copy: &Copy) {
        if copy.classic {
            self.add(COPY_RULES, "classic");
        } else if !copy.owner.is_empty() || copy.mode.is_some() || !copy.exclude.is_empty() {
            self.add(COPY_RULES, "BuildKit");
        }
        let into = if copy.into { "/" } else { "" };
        self.add("destination", &format!("{}{into}", copy.destination));
        for text in &copy.texts {
            self.add(&format!("COPY <<{}", text.name), &text.content);
        }
        self.unusual("--chown", copy.owner.clone());
        self.unusual(
            "--chmod",
            copy.mode
                .as_ref()
                .map(|mode| format!("{mode:?}"))
                .unwrap_or_default(),
        );
        self.unusual("--exclude", copy.exclude.join("\n"));
        self.unusual("--link", if copy.link { "true".into() } else { String::new() });
    }
}

/// Why the step has to run again, one reason a line: `ARG VERSION: 1.2 → 1.3`. Empty for equal keys.
pub fn explain(now: &Key, earlier: &Key) -> Vec<String> {
    let mut reasons = Vec::new();
    /// The first value of each name.
    fn by_name(key: &Key) -> BTreeMap<&str, &str> {
        let ingredients = key.made_of.iter().rev();
        ingredients.map(|one| (&*one.name, &*one.value)).collect()
    }
    let (new, old) = (by_name(now), by_name(earlier));
    for Ingredient { name, value } in &now.made_of {
        match old.get(&**name).copied() {
            Some(old) if old == value => {}
            _ if name == "arguments" || name == "version" => {}
            Some(_) if name == PARENT => reasons.push(format!("{name} changed")),
            Some(old) if old.starts_with("sha256:") || value.starts_with("sha256:") => {
                reasons.push(format!("{name}: content changed"));
            }
            Some(old) => reasons.push(format!("{name}: {old} → {value}")),
            None => reasons.push(format!("{name}: new")),
        }
    }
    for Ingredient { name, .. } in &earlier.made_of {
        if !new.contains_key(&**name) {
            reasons.push(format!("{name}: gone"));
        }
    }
    if reasons.is_empty() && now.digest != earlier.digest {
        reasons.push("the command changed".into());
    }
    reasons
}
