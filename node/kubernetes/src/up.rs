//! `kubernetes up`: creates the cluster, or starts and repairs the one that exists.

use super::daemon::Daemon;
use super::files::ADMIN_KUBECONFIG;
use super::host::{self, Firewall};
use super::state::{self, Lock, Phase, State};
use super::step::{self, Step};
use super::{bridge, down, files, kubeconfig, preflight, status};
use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use futures_util::StreamExt;
use serde_json::Value as Json;
use shoal_api_client::{Body, Client, query};
use shoal_api_types::sizes::human_size;
use shoal_node_core_kubernetes::kubeadm::{self, Host, IGNORED_CHECKS, Options, Version};
use shoal_node_core_kubernetes::network::Network;
use shoal_node_core_kubernetes::status::DNS;
use shoal_node_core_kubernetes::{NAME, STATE_DIRECTORY, yaml};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::time::Duration;

const OVERRIDES_FILE: &str = "overrides.json";

/// The flags of `kubernetes up`, as they were given.
pub struct UpRequest<'a> {
    pub image_repository: Option<&'a str>,
    pub pod_network_cidr: Option<&'a str>,
    pub service_cidr: Option<&'a str>,
    pub kubeadm_config: Option<&'a str>,
    pub kubeconfig: Option<&'a str>,
    pub timeout: Option<&'a str>,
    pub dry_run: bool,
    /// Returns the user's registry credentials for an image.
    pub auth: fn(&str) -> http::HeaderMap,
    /// Formats an error with its causes.
    pub error_message: fn(&Error) -> String,
}

pub async fn run(client: &Client, request: &UpRequest<'_>) -> Result<u8> {
    let (options, timeout) = (options(request)?, timeout(request)?);
    let dry_run = request.dry_run;
    let _lock = Lock::take("up")?;
    let mut daemon = Daemon::find(client).await?;
    let mut pulled = BTreeSet::new();
    if let Some(mut state) = State::load()? {
        state.check_ownership(&daemon.data_root)?;
        preflight::check_installed(&state.programs, &daemon)?;
        if dry_run {
            let action = if state.phase == Phase::Created {
                "start it if it is stopped"
            } else {
                "replace it, because it is incomplete"
            };
            println!("This host has a cluster already. `up` would {action}.");
            return Ok(0);
        }
        if state.phase == Phase::Created {
            check_unchanged(&state, &daemon, &options, request)?;
            add_kubeconfigs(&mut state, request)?;
            state.firewalls.extend(Firewall::active(&state.programs));
            state.save()?;
            start_node(&state, &daemon)?;
            return finish(&state, timeout);
        }
        // kubeadm cannot resume from half-written certificates, and the options may differ now.
        println!("Removing an incomplete cluster first.");
        down::undo(client, &mut state, &daemon).await?;
        down::forget()?;
        println!();
        pulled = state.pulled;
        daemon = Daemon::find(client).await?;
    }

    let mut state = State {
        pulled,
        ..preflight::inspect(&daemon, options)?
    };
    ensure!(
        down::count_pod_containers(client).await? == 0,
        "the daemon has pods of a cluster that Shoal did not create; nothing was changed"
    );
    add_kubeconfigs(&mut state, request)?;
    let configuration = configure(&state, timeout)?;
    let images = state
        .programs
        .feed("kubeadm config images list --config /dev/stdin", &configuration)?;
    preflight::print_changes(&state, &daemon);
    preflight::warn_of_local_resolver(&state.options);
    if dry_run {
        return Ok(0);
    }
    state.save()?;
    let created = async {
        pull_images(client, &mut state, &images, request).await?;
        start_node(&state, &daemon)?;
        state.enter(Phase::Partial)?;
        Step::run("Start the control plane", |step| {
            init(&state, &configuration, step)
        })?;
        state.enter(Phase::Created)?;
        finish(&state, timeout)
    };
    created.await.map_err(|error| {
        anyhow!(
            "{}\n\nRun this command again to retry, or `shoal kubernetes down` to undo it.",
            (request.error_message)(&error)
        )
    })
}

fn options(request: &UpRequest<'_>) -> Result<Options> {
    let read = |path: &str| {
        let documents = files::read(path)?.with_context(|| format!("could not read {path}: no such file"))?;
        yaml::parse(&documents).map_err(|error| anyhow!("could not parse {path}: {error}"))
    };
    Ok(Options {
        network: Network::new(request.pod_network_cidr, request.service_cidr).map_err(Error::msg)?,
        image_repository: request.image_repository.map(Into::into),
        overrides: request.kubeadm_config.map(read).transpose()?.unwrap_or_default(),
    })
}

fn timeout(request: &UpRequest<'_>) -> Result<Duration> {
    let value = request.timeout.unwrap_or("4m");
    let timeout = shoal_api_types::durations::parse(value).filter(|timeout| timeout.as_secs() > 0);
    timeout.with_context(|| {
        format!("invalid --timeout {value:?}: expected a duration of at least 1s, such as 10m")
    })
}

fn check_unchanged(state: &State, daemon: &Daemon, new: &Options, request: &UpRequest<'_>) -> Result<()> {
    const ADVICE: &str = "delete the cluster first with `shoal kubernetes down`";
    let old = &state.options;
    for (flag, given, same) in [
        (
            "image-repository",
            request.image_repository,
            old.image_repository == new.image_repository,
        ),
        (
            "pod-network-cidr",
            request.pod_network_cidr,
            old.network.pods == new.network.pods,
        ),
        (
            "service-cidr",
            request.service_cidr,
            old.network.services == new.network.services,
        ),
        (
            "kubeadm-config",
            request.kubeadm_config,
            files::read(files::state_path(OVERRIDES_FILE))? == Some(serde_json::to_string(&new.overrides)?),
        ),
    ] {
        ensure!(
            same || given.is_none(),
            "the cluster was created with another --{flag}: omit the option, or {ADVICE}"
        );
    }
    ensure!(
        state.cri_socket == daemon.cri_socket,
        "the daemon's cri-socket is no longer {}: set it again, or {ADVICE}",
        state.cri_socket.display()
    );
    ensure!(
        Path::new(ADMIN_KUBECONFIG).exists(),
        "{ADMIN_KUBECONFIG} is missing: {ADVICE}"
    );
    Ok(())
}

fn add_kubeconfigs(state: &mut State, request: &UpRequest<'_>) -> Result<()> {
    for target in kubeconfig::targets(
        request.kubeconfig,
        &state.programs,
        &state.options.network.server(),
    )? {
        target.record_in(&mut state.kubeconfigs);
    }
    Ok(())
}

fn configure(state: &State, timeout: Duration) -> Result<String> {
    let host = Host {
        kubernetes: state.version,
        kernel: Version::find(&rustix::system::uname().release().to_string_lossy()).map_err(Error::msg)?,
        cri_endpoint: &state.cri_endpoint(),
        timeout_seconds: timeout.as_secs(),
    };
    let configuration = kubeadm::configuration(&state.options, &host).map_err(Error::msg)?;
    if !state.options.overrides.is_empty() {
        // `init` only warns of a misspelled field.
        state
            .programs
            .feed("kubeadm config validate --config /dev/stdin", &configuration)?;
    }
    Ok(configuration)
}

async fn pull_images(
    client: &Client,
    state: &mut State,
    images: &str,
    request: &UpRequest<'_>,
) -> Result<()> {
    for image in images
        .lines()
        .filter(|image| kubeadm::component(image) != "pause")
    {
        match client.get::<Json>(&format!("/images/{image}/json")).await {
            Ok(_) => continue,
            Err(error) if error.status() == Some(404) => {}
            Err(error) => return Err(error).with_context(|| format!("could not inspect {image}")),
        }
        state.pulled.insert(image.into());
        state.save()?;
        let step = Step::start(&format!("Pull {image}"));
        let result = pull(client, image, (request.auth)(image), &step).await;
        let Err(error) = step.finish(result) else { continue };
        // The user may supply it by hand, and then it is theirs.
        state.pulled.remove(image);
        state.save()?;
        ensure!(
            kubeadm::component(image) == DNS,
            "could not pull {image}: {error}\nName a mirror with --image-repository, or add the image with `shoal load`."
        );
        eprintln!("WARNING: pods cannot resolve names until {image} is available: {error}");
    }
    Ok(())
}

async fn pull(client: &Client, image: &str, auth: http::HeaderMap, step: &Step) -> Result<()> {
    let path = query("/images/create", &[("fromImage", image)]);
    let mut lines = client
        .lines::<Json>(http::Method::POST, &path, Body::Empty, auth)
        .await?;
    while let Some(line) = lines.next().await.transpose()? {
        if let Some(error) = line["errorDetail"]["message"].as_str().or(line["error"].as_str()) {
            bail!("{error}");
        }
        let [current, total] =
            ["current", "total"].map(|key| line["progressDetail"][key].as_f64().unwrap_or_default());
        if total > 0.0 {
            step.show(&format!(
                "{} {}/{}",
                line["status"].as_str().unwrap_or_default(),
                human_size(current),
                human_size(total)
            ));
        }
    }
    Ok(())
}

fn start_node(state: &State, daemon: &Daemon) -> Result<()> {
    Step::run("Enable the CRI socket", |_| daemon.enable_cri())?;
    Step::run("Set up the pod network", |_| {
        bridge::create_network(state)?;
        state
            .firewalls
            .iter()
            .try_for_each(|firewall| firewall.set_open(&state.programs, true))?;
        files::write(
            &state.cni_file,
            &format!("{:#}\n", state.options.network.cni_configuration()),
            0o644,
        )
    })?;
    Step::run("Start kubelet", |_| state.service.start(&state.programs))
}

fn init(state: &State, configuration: &str, step: &Step) -> Result<()> {
    files::write(files::state_path("kubeadm.yaml"), configuration, 0o600)?;
    files::write(
        files::state_path(OVERRIDES_FILE),
        &serde_json::to_string(&state.options.overrides)?,
        0o600,
    )?;
    let log_path = files::state_path("kubeadm.log");
    let mut log = std::fs::File::create(&log_path).context("could not create kubeadm's log")?;
    let mut pid_file = files::try_lock(&files::state_path(state::KUBEADM_PID_FILE))?
        .context("kubeadm is running already")?;
    let (output, writer) = std::io::pipe()?;
    let line = format!(
        "kubeadm init --skip-token-print --ignore-preflight-errors {IGNORED_CHECKS} --config {STATE_DIRECTORY}/kubeadm.yaml"
    );
    let mut child = state
        .programs
        .command(&line)
        .stdin(pid_file.try_clone()?)
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()
        .context("could not run kubeadm")?;
    pid_file.write_all(child.id().to_string().as_bytes())?;
    let mut errors = String::new();
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        let _ = writeln!(log, "{line}");
        if line.starts_with("error") || line.contains("[ERROR") {
            errors += &format!("\n  {}", line.trim());
        } else if line.starts_with('[') {
            step.show(&line);
        }
    }
    let status = child.wait()?;
    ensure!(
        status.success(),
        "`kubeadm init` ended with {status}{errors}\nIts output is in {}.\n{}",
        log_path.display(),
        diagnosis(state)
    );
    // kubeadm syncs nothing, and the next `up` trusts these files.
    for directory in ["/etc/kubernetes", host::KUBELET_DIRECTORY] {
        shoal_node_os::file::sync_file_system(Path::new(directory))
            .with_context(|| format!("could not sync {directory}"))?;
    }
    Ok(())
}

fn diagnosis(state: &State) -> String {
    let command = state.service.log_command();
    let log = state.programs.run(&command).unwrap_or_default();
    format!(
        "The control plane logs to /var/log/pods. kubelet's log (`{command}`) ends:\n{}",
        log.trim_end()
    )
}

fn finish(state: &State, timeout: Duration) -> Result<u8> {
    Step::run("Write the kubeconfig context", |_| {
        state
            .kubeconfigs
            .iter()
            .filter(|target| target.requested)
            .try_for_each(kubeconfig::Target::add_context)
    })?;
    let check = || {
        if let Some(component) = status::components(state)
            .iter()
            .find(|component| component.is_blocking())
        {
            bail!("{}: {}", component.name, component.detail);
        }
        // Pods are refused until the controller manager has created it.
        status::get(state, "/api/v1/namespaces/default/serviceaccounts/default")
    };
    Step::run("Wait for the node", |step| {
        step::wait(timeout, || {
            check().inspect_err(|error| step.show(&error.to_string()))
        })
    })
    .map_err(|error| anyhow!("the cluster is not ready: {error:#}\n{}", diagnosis(state)))?;
    println!(
        "\nKubernetes is running at {}, as kubectl's context {NAME:?}.\n\
         `shoal kubernetes status` shows whether cluster DNS is ready too.\n\
         Pods use this host's images. Give yours a tag other than `latest`, which Kubernetes always pulls:\n\n  \
         shoal build -t app:1 .\n  kubectl --context {NAME} create deployment app --image app:1",
        state.options.network.server()
    );
    Ok(0)
}
