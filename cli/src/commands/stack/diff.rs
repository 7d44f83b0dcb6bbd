//! `stack diff`.

use super::console::painted;
use super::notes::Notes;
use super::project::Project;
use super::{deploy, files, images, revisions, volumes};
use crate::leaf::Session;
use crate::parse::on;
use anyhow::Result;
use clap::ArgMatches;
use shoal_api_types::swarm::{Secret, SecretComparison, Tone};
use shoal_node_core_compose::{Action, Content, ContentKind};
use shoal_node_stacks::changes::{created, headline, removed, started};

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let project = Project::load(m)?;
    let notes = Notes::new(m, Vec::new());
    let history = revisions::fetch(s, &project.name).await?.unwrap_or_default();
    let (mut stack, mut cluster, outbox) = deploy::load(s, m, &project, &notes, &history.inputs).await?;
    images::resolve(s, m, &project, &mut stack, true).await?;
    let missing = stack
        .networks
        .iter()
        .filter(|network| !network.external && cluster.network(&network.request.name).is_none());
    let mut lines: Vec<_> = missing
        .map(|network| created("network", &network.request.name))
        .collect();
    for content in stack.contents.iter().filter(|content| !content.external) {
        let (kind, name) = (content.kind, content.name());
        match cluster.content(kind, name) {
            None => lines.push(created(kind, name)),
            Some(stored) if has_new_data(s, content, stored).await? => {
                lines.push(Tone::Changed.line(format!("~ {kind} {name}: new content")));
                cluster.assume_new_version(&stored.id.clone());
            }
            Some(stored) if stored.spec.annotations != content.spec.annotations => {
                lines.push(Tone::Changed.line(format!("~ {kind} {name}: new labels")))
            }
            Some(_) => {}
        }
    }
    let (plan, planned) = deploy::check(s, m, &stack, &cluster).await?;
    lines.extend(
        plan.pruned
            .iter()
            .map(|service| removed("service", &service.spec.name)),
    );
    for step in plan.steps.iter().filter(|step| step.action != Action::Keep) {
        lines.push(headline(step));
        lines.extend(
            step.changes
                .iter()
                .map(|change| Tone::Plain.line(format!("    {change}"))),
        );
    }
    let stopped = plan
        .steps
        .iter()
        .filter(|step| step.deployed.is_some_and(|old| old.stopped));
    lines.extend(stopped.map(|step| started(&step.spec.name)));
    volumes::print(&stack, &planned);
    files::note_size(&outbox);
    match lines.is_empty() {
        true => println!("No changes to stack {}", stack.name),
        false => println!("{}", lines.iter().map(painted).collect::<Vec<_>>().join("\n")),
    }
    notes.report(&plan.findings)?;
    Ok(if on(m, "exit-code") && !lines.is_empty() {
        2
    } else {
        0
    })
}

/// The API never shows a secret, and a digest in a label would let viewers guess it. So the daemon compares.
async fn has_new_data(s: &Session, content: &Content, stored: &Secret) -> Result<bool> {
    if content.kind == ContentKind::Config || content.spec.driver.is_some() {
        return Ok(stored.spec.data != content.spec.data);
    }
    let path = format!("/shoal/secrets/{}/compare", stored.id);
    // A refusal would be recorded in the audit log.
    if super::api::is_admin(s).await? {
        match s.client.submit::<SecretComparison>(&path, &content.spec).await {
            Err(error) if super::api::is_unavailable(&error) => {}
            compared => return Ok(!compared?.same),
        }
    }
    eprintln!(
        "note: {}: could not compare the content, which needs the role admin and upgraded daemons; its users restart if it changed",
        content.path
    );
    Ok(false)
}
