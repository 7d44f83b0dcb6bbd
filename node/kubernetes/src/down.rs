//! `kubernetes down`. Every step can be repeated, and the state is removed last.

use super::daemon::Daemon;
use super::files::ADMIN_KUBECONFIG;
use super::state::{self, Lock, Phase, State};
use super::step::{self, Step};
use super::{bridge, files, host, preflight, programs};
use anyhow::{Context, Result, ensure};
use shoal_api_client::{Client, query};
use shoal_node_core_kubernetes::STATE_DIRECTORY;
use shoal_node_core_kubernetes::network::KUBELET_PORT;
use std::time::Duration;

/// The time for the kernel to release the ports and cgroups of killed processes.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn run(client: &Client, keep_images: bool) -> Result<u8> {
    let _lock = Lock::take("down")?;
    let Some(mut state) = State::load()? else {
        println!("This host has no cluster from `shoal kubernetes up`; nothing was changed.");
        return Ok(0);
    };
    let daemon = match Daemon::find(client).await {
        Err(error) if error.is::<shoal_api_client::Error>() => {
            state.check_not_replaced()?;
            stop_kubelet(&state)?;
            return Err(error.context("kubelet is stopped, but removing the pods needs the daemon"));
        }
        daemon => daemon?,
    };
    state.check_ownership(&daemon.data_root)?;
    undo(client, &mut state, &daemon).await?;
    if !keep_images && !state.pulled.is_empty() {
        let step = Step::start("Remove the control plane's images");
        step.finish(remove_images(client, &state).await)?;
    }
    forget()?;
    println!("\nThe Kubernetes cluster is deleted.");
    for target in &state.kubeconfigs {
        if let Some(name) = target.current_context() {
            println!("The current context of {} is {name:?}.", target.path.display());
        }
    }
    Ok(0)
}

/// Undoes everything but the pulls.
pub async fn undo(client: &Client, state: &mut State, daemon: &Daemon) -> Result<()> {
    if state.phase == Phase::Created {
        state.enter(Phase::Partial)?;
    }
    stop_kubelet(state)?;
    if state.phase == Phase::Partial {
        let step = Step::start("Remove the pods");
        step.finish(remove_pods(client, state, daemon).await)?;
        state.enter(Phase::Empty)?;
    }
    Step::run("Restore the host", |_| {
        let server = state.options.network.server();
        let mut results = vec![
            bridge::remove_network(state),
            step::wait(RELEASE_TIMEOUT, host::remove_cgroups),
            daemon.restore(),
            state.before.restore_directories(),
        ];
        results.extend(
            state
                .firewalls
                .iter()
                .map(|firewall| firewall.set_open(&state.programs, false)),
        );
        results.extend(
            state
                .kubeconfigs
                .iter()
                .map(|target| target.remove_context(&server)),
        );
        let errors: Vec<String> = results
            .into_iter()
            .filter_map(Result::err)
            .map(|error| format!("{error:#}"))
            .collect();
        ensure!(
            errors.is_empty(),
            "{}\nFix this, then run the command again.",
            errors.join("\n")
        );
        Ok(())
    })
}

fn stop_kubelet(state: &State) -> Result<()> {
    Step::run("Stop kubelet", |_| {
        programs::kill_holder(
            &files::state_path(state::KUBEADM_PID_FILE),
            rustix::process::kill_process,
        )
        .context("could not stop kubeadm")?;
        state.service.remove(&state.programs)?;
        step::wait(RELEASE_TIMEOUT, || {
            ensure!(
                !preflight::is_port_taken(KUBELET_PORT),
                "a kubelet that Shoal did not start listens on port {KUBELET_PORT}: stop it first"
            );
            Ok(())
        })
    })?;
    state.before.restore_sysctls()
}

/// Removes the state. etcd's data goes first, so that a later cluster never finds it.
pub fn forget() -> Result<()> {
    files::remove(files::state_path("etcd"))?;
    files::remove(STATE_DIRECTORY)
}

async fn remove_pods(client: &Client, state: &State, daemon: &Daemon) -> Result<()> {
    daemon.enable_cri()?;
    // With this file, kubeadm would wait for an API server that may be down.
    files::remove(ADMIN_KUBECONFIG)?;
    // kubeadm gives up at a busy mount.
    files::detach_below(&std::path::Path::new(host::KUBELET_DIRECTORY).join("pods"))?;
    // Only this phase: a full reset may also empty /var/lib/etcd, which is not ours.
    let mut reset = state
        .programs
        .command("kubeadm reset phase cleanup-node --cri-socket");
    reset
        .arg(format!("unix://{}", daemon.cri_socket.display()))
        .env_remove("KUBECONFIG");
    programs::output(&mut reset, "").context("could not run `kubeadm reset`")?;
    // kubeadm only warns of pods that it could not remove.
    let left = count_pod_containers(client).await?;
    ensure!(
        left == 0,
        "could not remove {left} containers of pods; the daemon's log has the reason"
    );
    Ok(())
}

pub async fn count_pod_containers(client: &Client) -> Result<usize> {
    let filters = r#"{"label":["io.kubernetes.pod.uid"]}"#;
    let containers: Vec<serde_json::Value> = client
        .get(&query("/containers/json", &[("all", "1"), ("filters", filters)]))
        .await?;
    Ok(containers.len())
}

async fn remove_images(client: &Client, state: &State) -> Result<()> {
    for image in &state.pulled {
        // 409: a container of the user needs it.
        if let Err(error) = client.delete(&format!("/images/{image}")).await
            && !matches!(error.status(), Some(404 | 409))
        {
            return Err(error).with_context(|| format!("could not remove {image}"));
        }
    }
    Ok(())
}
