//! The commands' flags and output, on Linux.

use crate::commands::image::args::auth;
use crate::exit::error_message;
use crate::format::{align_to, render};
use crate::leaf::Session;
use crate::parse::text;
use crate::terminal::colour::{Colour, paint};
use anyhow::Result;
use clap::ArgMatches;
use shoal_node_kubernetes::{self as kubernetes, UpRequest};

pub async fn up(s: &Session, m: &ArgMatches) -> Result<u8> {
    let request = UpRequest {
        image_repository: text(m, "image-repository"),
        pod_network_cidr: text(m, "pod-network-cidr"),
        service_cidr: text(m, "service-cidr"),
        kubeadm_config: text(m, "kubeadm-config"),
        kubeconfig: text(m, "kubeconfig"),
        timeout: text(m, "timeout"),
        dry_run: m.get_flag("dry-run"),
        auth,
        error_message,
    };
    kubernetes::up(&s.client, &request).await
}

pub async fn down(s: &Session, m: &ArgMatches) -> Result<u8> {
    kubernetes::down(&s.client, m.get_flag("keep-images")).await
}

pub async fn kubelet(_: &Session, _: &ArgMatches) -> Result<u8> {
    kubernetes::supervise_kubelet()
}

pub async fn status(_: &Session, m: &ArgMatches) -> Result<u8> {
    let status = kubernetes::get_status()?;
    if let Some(format) = text(m, "format") {
        println!("{}", render(format, &serde_json::to_value(&status)?)?);
    } else {
        println!("{}", status.summary);
        let mut rows = vec!["COMPONENT\tSTATUS".to_owned()];
        rows.extend(status.components.iter().map(|component| match component.ready {
            true => format!("{}\t{}", component.name, paint(Colour::Green, "ready")),
            false => format!(
                "{}\t{}: {}",
                component.name,
                paint(Colour::Red, "not ready"),
                component.detail
            ),
        }));
        if !status.components.is_empty() {
            print!("\n{}", align_to(0, &rows));
        }
    }
    Ok(u8::from(status.state != "running"))
}
