//! Files that are bound read-only. The translation has made each a secret or a config, which no task's write reaches.

use super::paths::shown;
use super::places::{Bind, Place, Places};
use super::{Files, PathKind, is_owner_irrelevant, takeover};
use crate::translate::{file_object_name, is_private};
use crate::{Cluster, Content, ContentKind, Finding, Findings, Service, Stack};
use shoal_api_types::mount::Mount;
use shoal_api_types::swarm::{ConfigReference, ContainerSpec};

/// The bind that `content` stands for, if it is one of this service.
pub fn bind_of<'a>(content: &'a Content, service: &Service) -> Option<&'a Mount> {
    let bind = content.bind.as_ref();
    bind.filter(|bind| content.name() == file_object_name(&service.spec.name, &bind.target))
}

/// Makes a file a bind again if tasks write to it, and notes what became of the others.
pub fn settle(stack: &mut Stack, files: &dyn Files, places: &Places<'_>, cluster: &Cluster) -> Findings {
    let mut findings = Findings::default();
    stack.contents.retain_mut(|content| {
        let mut services = stack.services.iter_mut();
        let found =
            services.find_map(|service| Some((Bind::of(bind_of(content, service)?, files)?, service)));
        let Some((bind, service)) = found else {
            return true;
        };
        let old = cluster.service(&service.spec.name);
        let old = old.and_then(|old| old.spec.task_template.container_spec.as_ref());
        let container = service.spec.task_template.container_spec.get_or_insert_default();
        let name = content.name().to_owned();
        let was_sent = old.is_some_and(|old| {
            old.secrets.iter().any(|had| had.secret_name == name)
                || old.configs.iter().any(|had| had.config_name == name)
        });
        let is_requested = files
            .on_node(&bind.source, None)
            .is_some_and(|found| found.requested);
        let mut remark = "";
        match places.shown_by(&bind, files) {
            // `.shoalignore` keeps it out of the folder's volume.
            Some((folder, _)) if folder != bind.path && files.kind(&bind.source) == PathKind::Missing => {}
            // As an earlier release deployed it, whose tasks must not restart.
            Some((_, Place::Host { .. })) if was_sent && !is_requested => {
                remark = ", and does not show what tasks write to the node's file: --in-place changes that";
            }
            Some(_) => {
                container.secrets.retain(|secret| secret.secret_name != name);
                container.configs.retain(|config| config.config_name != name);
                container.mounts.push(bind.mount);
                return false;
            }
            None => {}
        }
        if old.is_some_and(|old| keep_config(content, container, old, cluster)) && remark.is_empty() {
            remark = " as by an earlier release, and as a secret once it changes";
        }
        let message = format!("{} is sent as a {}{remark}", shown(&bind.path), content.kind);
        findings.notes.insert(Finding::new(&content.path, message));
        true
    });
    findings
}

/// A file keeps its deployed owner where that is irrelevant, so a deploy by another user restarts nothing.
pub(crate) fn keep_owners(service: &str, container: &mut ContainerSpec, old: &ContainerSpec) {
    let mut old = old.clone();
    let deployed: Vec<_> = takeover::files(&mut old).collect();
    for (name, file) in takeover::files(container) {
        let had = deployed
            .iter()
            .find(|(own, had)| *own == name && had.mode == file.mode);
        if let Some((_, had)) = had
            && *name == file_object_name(service, &file.name)
            && is_owner_irrelevant(file.mode, false)
        {
            (file.uid, file.gid) = (had.uid.clone(), had.gid.clone());
        }
    }
}

/// Earlier releases did not look at the source's name. Such a config is no reason to restart a task while it is unchanged.
fn keep_config(
    content: &mut Content,
    container: &mut ContainerSpec,
    old: &ContainerSpec,
    cluster: &Cluster,
) -> bool {
    let name = content.name().to_owned();
    let place = |name: &str| old.configs.iter().position(|had| had.config_name == name);
    let stored = cluster.content(ContentKind::Config, &name);
    if place(&name).is_none() || stored.is_none_or(|stored| stored.spec.data != content.spec.data) {
        return false;
    }
    let secret = container.secrets.iter().position(|secret| {
        secret.secret_name == name
            && secret
                .file
                .as_ref()
                .is_some_and(|file| !is_private(&file.name, file.mode))
    });
    let Some(secret) = secret else {
        return false;
    };
    content.kind = ContentKind::Config;
    container.configs.push(ConfigReference {
        file: container.secrets.remove(secret).file,
        runtime: None,
        config_id: name.clone(),
        config_name: name,
    });
    container
        .configs
        .sort_by_key(|config| place(&config.config_name).unwrap_or(usize::MAX));
    true
}
