//! The mounts that stand for one service's binds of project paths.

use super::ignored::{self, Labels};
use super::leaving::{FOLDER_LABEL, release};
use super::paths::{self, inside, join, shown};
use super::places::{Bind, Place, Places};
use super::recorded::Recorded;
use super::{ASK_BYTES, Archive, Files, NOT_SENT, PackRequest, PathKind};
use crate::placement::{constraints, constraints_mut};
use crate::{Finding, Findings, STACK_LABEL, Service};
use shoal_api_types::labels::PROJECT_FILES;
use shoal_api_types::mount::{ImageOptions, Mount, MountType, VolumeOptions};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_cluster::volumes::is_system_path;
use shoal_node_core_host::binds::clean;
use shoal_node_core_host::data::bound_device;
use shoal_node_core_host::project_files::{self, Reference, TOP};
use std::collections::BTreeMap;

/// A link to these is meant for the container, as in a Python environment or nginx's configuration.
const IMAGE_FOLDERS: [&str; 7] = ["/bin", "/dev", "/lib", "/lib64", "/proc", "/sbin", "/usr"];

pub struct Writer<'a> {
    stack: &'a str,
    recorded: Recorded<'a>,
    /// Also to a volume that tasks have used.
    sends_ignored: bool,
    files: &'a dyn Files,
    places: &'a Places<'a>,
    archives: BTreeMap<PackRequest, Archive>,
    pub findings: Findings,
}

/// The service that is being rewritten.
struct User<'a> {
    key: String,
    name: String,
    deployed: Option<&'a ServiceSpec>,
    /// The targets of all its mounts, secrets and configs, and whether each is a file.
    targets: BTreeMap<String, bool>,
    /// Constraints that keep it with paths that it uses in place.
    ties: Vec<String>,
    labels: Vec<(String, String)>,
}

impl User<'_> {
    fn deployed_mount(&self, target: &str) -> Option<&Mount> {
        self.deployed?
            .task_template
            .mounts()
            .find(|mount| mount.target == target)
    }
}

impl<'a> Writer<'a> {
    pub fn new(
        recorded: Recorded<'a>,
        files: &'a dyn Files,
        places: &'a Places<'a>,
        sends_ignored: bool,
    ) -> Self {
        Self {
            stack: recorded.stack,
            recorded,
            sends_ignored,
            files,
            places,
            archives: BTreeMap::new(),
            findings: Findings::default(),
        }
    }

    pub fn finish(self) -> (Vec<Archive>, Findings) {
        (self.archives.into_values().collect(), self.findings)
    }

    pub fn rewrite(&mut self, service: &mut Service, deployed: Option<&ServiceSpec>) {
        let mut user = User {
            key: format!("services.{}.volumes", service.key),
            name: service.spec.name.clone(),
            deployed,
            targets: targets(&service.spec, self.files),
            ties: Vec::new(),
            labels: Vec::new(),
        };
        let container = service.spec.task_template.container_spec.get_or_insert_default();
        let mut added = Vec::new();
        for mount in &mut container.mounts {
            let Some(bind) = Bind::of(mount, self.files) else {
                continue;
            };
            let nested = self.nested(&mut user, &bind);
            for (index, bind) in std::iter::once(&bind).chain(&nested).enumerate() {
                match self.mount(&mut user, bind) {
                    Ok(new) if index == 0 => *mount = new,
                    Ok(new) => added.push(new),
                    Err(why) => drop(
                        self.findings
                            .refusals
                            .insert(Finding::new(&user.key, format!("{}: {why}", shown(&bind.path)))),
                    ),
                }
            }
        }
        container.mounts.extend(added);
        for (key, value) in user.labels {
            service.spec.labels.insert(key, value);
        }
        for tie in user.ties {
            if !constraints(&service.spec).contains(&tie) {
                constraints_mut(&mut service.spec).push(tie);
            }
        }
    }

    /// Binds for what is in `outer` but stored elsewhere, so that the task sees one tree.
    fn nested(&self, user: &mut User<'_>, outer: &Bind) -> Vec<Bind> {
        let (top, own) = (clean(&outer.mount.target), user.targets.clone());
        let outer_host = self.host_path(user, outer);
        let mut all = Vec::new();
        for rest in self.places.nested(outer) {
            let (source, target) = (join(&outer.source, rest), join(&top, rest));
            let mount = Mount {
                kind: MountType::Bind,
                source: source.clone(),
                target: target.clone(),
                read_only: outer.mount.read_only,
                ..Mount::default()
            };
            let path = if outer.path == "." {
                rest.into()
            } else {
                join(&outer.path, rest)
            };
            let bind = Bind { source, path, mount };
            let is_covered = own
                .keys()
                .any(|other| other.len() > top.len() && inside(&target, other).is_some());
            let is_shown = outer_host.is_some()
                && self.host_path(user, &bind) == outer_host.as_ref().map(|host| join(host, rest));
            if !is_covered && !is_shown {
                user.targets
                    .insert(target, self.files.kind(&bind.source) == PathKind::File);
                all.push(bind);
            }
        }
        all
    }

    /// The node's path, if the bind is used in place.
    fn host_path(&self, user: &User<'_>, bind: &Bind) -> Option<String> {
        match self.places.shown_by(bind, self.files) {
            Some((folder, Place::Host { path, .. })) => Some(join(path, inside(&bind.path, folder)?)),
            Some(_) => None,
            // A deployed reader keeps a node's path whose content this client cannot send instead.
            None => self.places.deployed_path(&user.name, bind).filter(|_| {
                let request = PackRequest {
                    source: bind.source.clone(),
                    ..PackRequest::default()
                };
                let old = user.deployed.map_or(&[][..], constraints);
                old.iter().any(|rule| rule.starts_with("node.id=="))
                    || self.places.nested(bind).next().is_some()
                    || matches!(
                        self.files.kind(&bind.source),
                        PathKind::Missing | PathKind::EmptyFolder
                    )
                    || !self
                        .files
                        .pack(&request)
                        .is_ok_and(|packed| packed.bytes <= ASK_BYTES)
            }),
        }
    }

    fn mount(&mut self, user: &mut User<'_>, bind: &Bind) -> Result<Mount, String> {
        if let Some(why) = self.places.refused.get(&bind.path) {
            return Err(why.clone());
        }
        if let Some(host) = self.host_path(user, bind) {
            return Ok(self.in_place(user, bind, host));
        }
        let Some((folder, Place::Volume { name, exists })) = self.places.shown_by(bind, self.files) else {
            return self.read_only(user, bind);
        };
        if *name != paths::volume_name(self.stack, folder) {
            user.labels.push((format!("{FOLDER_LABEL}{name}"), folder.into()));
            self.note(
                user,
                bind,
                format!("keeps the volume {name}, which it had under another path"),
            );
        }
        if !self.places.is_written(&bind.path) {
            let how = release(name);
            self.note(user, bind, format!("keeps the volume {name} with what tasks wrote; to read it from the project on any node, {how}"));
        }
        let on_node = self.files.on_node(&bind.source, None);
        if on_node.as_ref().is_some_and(|found| found.requested) {
            return Err(format!(
                "--in-place would leave its data behind, which is in the volume {name}: omit the option, or {}",
                release(name)
            ));
        }
        if let Some(found) = on_node.filter(|_| *exists && !bind.mount.read_only) {
            let text = format!(
                "keeps the volume {name}, although Compose used {} on the connected node; to use that instead of the volume, {}",
                found.path,
                release(name)
            );
            self.note(user, bind, text);
        }
        if let Some(other) = self
            .files
            .other_checkout()
            .filter(|_| !exists && !bind.mount.read_only)
        {
            let text = format!(
                "starts without what Compose wrote when it ran the project in {other}; to use that, deploy from there. If {name} exists by then, {}",
                release(name)
            );
            self.note(user, bind, text);
        }
        let kind = self.files.kind(&bind.source);
        if folder == bind.path && !exists {
            let hint = match kind {
                PathKind::Missing if self.files.is_excluded(&bind.source) => {
                    "is listed in .shoalignore, and becomes an empty folder in"
                }
                PathKind::Missing => "does not exist, and becomes an empty folder in",
                PathKind::File => "has no :ro, so the service stays with its copy in",
                PathKind::Folder | PathKind::EmptyFolder => "is copied into",
            };
            self.note(user, bind, format!("{hint} the volume {name}"));
        }
        let subpath = join(TOP, inside(&bind.path, folder).unwrap_or_default());
        let old = user.deployed_mount(&bind.mount.target).filter(|old| {
            old.source == *name
                && old
                    .volume_options
                    .as_ref()
                    .is_some_and(|options| options.subpath == subpath)
        });
        let mut labels = match kind {
            // A checkout without the data restarts nothing.
            PathKind::Missing => ignored::deployed_labels(old),
            _ => self.seed(user, bind, name, old)?,
        };
        labels.insert(STACK_LABEL, self.stack.into());
        // Docker copies the image's files into an empty volume, but not into a bind.
        let copies = bind
            .mount
            .volume_options
            .as_ref()
            .is_some_and(|options| !options.no_copy);
        Ok(Mount {
            kind: MountType::Volume,
            source: name.clone(),
            target: bind.mount.target.clone(),
            read_only: bind.mount.read_only,
            volume_options: Some(VolumeOptions {
                no_copy: !(copies && matches!(kind, PathKind::Missing | PathKind::EmptyFolder)),
                labels: labels.into_iter().collect(),
                subpath,
                driver_config: None,
            }),
            ..Mount::default()
        })
    }

    fn seed(
        &mut self,
        user: &User<'_>,
        bind: &Bind,
        volume: &str,
        old: Option<&Mount>,
    ) -> Result<Labels, String> {
        let whole = PackRequest {
            source: bind.source.clone(),
            left_out: self.places.nested(bind).map(str::to_owned).collect(),
            ..PackRequest::default()
        };
        let sends_ignored = self.sends_ignored || self.recorded.holding(volume).is_none();
        let paths = self.files.ignored(&bind.source);
        let note = match &paths {
            Ok(paths) if paths.is_empty() => None,
            Ok(_) => Some(NOT_SENT.into()),
            Err(why) => Some(format!("is sent with any files that git ignores: {why}")),
        };
        if let Some(note) = note.filter(|_| !sends_ignored) {
            self.note(user, bind, note);
        }
        let (request, mut labels) =
            ignored::choose_seed(self.files, whole, &paths.unwrap_or_default(), old, sends_ignored)?;
        if let Some(request) = request {
            labels.insert(PROJECT_FILES, self.pack(user, bind, request)?);
        }
        Ok(labels)
    }

    fn read_only(&mut self, user: &User<'_>, bind: &Bind) -> Result<Mount, String> {
        let (top, old) = (clean(&bind.mount.target), user.deployed_mount(&bind.mount.target));
        if self.files.kind(&bind.source) == PathKind::Missing {
            let had_file = user
                .deployed
                .is_some_and(|old| targets(old, self.files).contains_key(&top))
                && old.is_none();
            let had_files = old.is_some_and(|old| old.kind == MountType::Image);
            let absence = match self.files.is_excluded(&bind.source) {
                true => "is listed in .shoalignore",
                false => "does not exist",
            };
            self.note(user, bind, format!("{absence}, so the task gets an empty folder"));
            let source = self.pack(user, bind, self.request(user, bind))?;
            if had_file || (had_files && old.is_some_and(|old| old.source != source)) {
                return Err(format!(
                    "{absence}, and the deployed service has it: restore it, or remove the mount"
                ));
            }
        }
        let mut request = self.request(user, bind);
        // An archive that was sent with all its owners stays while it is unchanged.
        let with_owners = PackRequest {
            drops_owners: false,
            ..request.clone()
        };
        if let Some(deployed) = old.and_then(project_files::of_mount) {
            let is_deployed = |request| {
                self.files
                    .pack(request)
                    .is_ok_and(|it| it.digest == deployed.digest)
            };
            if !is_deployed(&request) && is_deployed(&with_owners) {
                request = with_owners;
            }
        }
        Ok(Mount {
            kind: MountType::Image,
            source: self.pack(user, bind, request)?,
            target: bind.mount.target.clone(),
            read_only: true,
            image_options: Some(ImageOptions { subpath: TOP.into() }),
            ..Mount::default()
        })
    }

    /// The runtime cannot create a mount point in a read-only mount.
    fn request(&self, user: &User<'_>, bind: &Bind) -> PackRequest {
        let top = clean(&bind.mount.target);
        let below = user.targets.iter().filter_map(|(target, is_file)| {
            let rest = inside(target, &top).filter(|rest| !rest.is_empty())?;
            Some((rest.to_owned(), *is_file))
        });
        PackRequest {
            source: bind.source.clone(),
            mount_points: below.collect(),
            // That label's hash covers the digest with all owners.
            drops_owners: user
                .deployed
                .is_none_or(|old| !old.labels.contains_key(shoal_api_types::labels::STACK_TAKEOVER)),
            ..PackRequest::default()
        }
    }

    fn in_place(&mut self, user: &mut User<'_>, bind: &Bind, host: String) -> Mount {
        self.note(
            user,
            bind,
            format!("is used in place: the task sees {host} of its node, and nothing is sent"),
        );
        let old = user.deployed_mount(&bind.mount.target).cloned();
        if let Some((
            _,
            Place::Host {
                node_id: Some(id), ..
            },
        )) = self.places.holder(&bind.path)
        {
            user.ties.push(format!("node.id=={id}"));
        } else {
            // Without a record of the path, only the constraint of an earlier `--data-node` holds the service.
            let has_record =
                self.places.is_written(&bind.path) && bind.declared().is_none() && !is_system_path(&host);
            let is_tie = |rule: &&String| {
                rule.starts_with("node.id==") || (rule.starts_with("node.hostname==") && !has_record)
            };
            let old = user.deployed.map_or(&[][..], constraints);
            user.ties.extend(old.iter().rfind(is_tie).cloned());
        }
        match old {
            Some(old) if old.source == bind.mount.source && bound_device(&old).is_some() => Mount {
                read_only: bind.mount.read_only,
                ..old
            },
            _ => Mount {
                kind: MountType::Bind,
                source: host,
                volume_options: None,
                ..bind.mount.clone()
            },
        }
    }

    /// Returns the archive's reference.
    fn pack(&mut self, user: &User<'_>, bind: &Bind, request: PackRequest) -> Result<String, String> {
        let packed = self.files.pack(&request)?;
        let folders = || user.targets.keys().map(String::as_str).chain(IMAGE_FOLDERS);
        let leaves = |(_, target): &&(String, String)| {
            !folders().any(|folder| inside(&clean(target), folder).is_some())
        };
        if let Some((link, target)) = packed.absolute_links.iter().find(leaves) {
            return Err(format!(
                "the link {link} leads out of the project, to {target}: replace it, or list it in .shoalignore"
            ));
        }
        for note in &packed.notes {
            self.findings.notes.insert(Finding::new(&user.key, note));
        }
        let reference = Reference::new(self.stack, &packed.digest)?;
        let mut deployed = user.deployed.iter().flat_map(|spec| spec.task_template.mounts());
        let is_deployed = deployed.any(|mount| project_files::of_mount(mount).as_ref() == Some(&reference));
        let earlier = user
            .deployed_mount(&bind.mount.target)
            .and_then(project_files::of_mount);
        let archive = self.archives.entry(request.clone()).or_insert(Archive {
            key: user.key.clone(),
            path: shown(&bind.path),
            request,
            packed,
            is_deployed: false,
            earlier: None,
        });
        archive.is_deployed |= is_deployed;
        archive.earlier = archive.earlier.take().or(earlier.map(|files| files.digest));
        Ok(reference.to_string())
    }

    fn note(&mut self, user: &User<'_>, bind: &Bind, text: String) {
        self.findings
            .notes
            .insert(Finding::new(&user.key, format!("{} {text}", shown(&bind.path))));
    }
}

fn targets(spec: &ServiceSpec, files: &dyn Files) -> BTreeMap<String, bool> {
    let mut all = BTreeMap::new();
    if let Some(container) = &spec.task_template.container_spec {
        for mount in &container.mounts {
            // Of a node's path, the client's own is the best guess.
            let is_file = mount.kind == MountType::Bind
                && (mount.source.ends_with(".sock") || files.kind(&mount.source) == PathKind::File);
            all.insert(clean(&mount.target), is_file);
        }
        let secrets = container
            .secrets
            .iter()
            .map(|secret| ("/run/secrets", &secret.file));
        for (folder, file) in secrets.chain(container.configs.iter().map(|config| ("", &config.file))) {
            if let Some(name) = file.as_ref().map(|file| &file.name) {
                let folder = if name.starts_with('/') { "" } else { folder };
                all.insert(clean(&format!("{folder}/{name}")), true);
            }
        }
    }
    all
}
