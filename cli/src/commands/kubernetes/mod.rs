//! `kubernetes up`, `status` and `down`, which `node/kubernetes` carries out.

#[cfg(target_os = "linux")]
mod run;

use crate::leaf::{Leaf, linux_only};
use crate::parse::{bare, one};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["kubernetes", "up"],
            also: &[],
            about: "Create or start a one-node Kubernetes cluster on this host (needs root, kubeadm and kubelet)",
            args: |command| {
                command.args([
                    one(
                        "image-repository",
                        "string",
                        "Pull the control plane's images from this mirror (default registry.k8s.io)",
                    ),
                    one(
                        "pod-network-cidr",
                        "cidr",
                        "IP range for pods; the node uses the first address (default 10.244.0.0/24)",
                    ),
                    one(
                        "service-cidr",
                        "cidr",
                        "IP range for Kubernetes services (default 10.96.0.0/16)",
                    ),
                    one(
                        "kubeadm-config",
                        "file",
                        "YAML file that overrides kubeadm, kubelet and kube-proxy defaults",
                    ),
                    one(
                        "kubeconfig",
                        "file",
                        "Add the context to this file (default $KUBECONFIG or ~/.kube/config)",
                    ),
                    one(
                        "timeout",
                        "duration",
                        "Timeout for each cluster readiness check (default 4m)",
                    ),
                    bare("dry-run", "Check the host and list the changes, but make none"),
                ])
            },
            run: linux_only!(run::up),
        },
        Leaf {
            path: &["kubernetes", "status"],
            also: &[],
            about: "Show the health of the local Kubernetes cluster; exits with 1 unless it is running",
            args: |command| command.arg(one("format", "string", "Output format: 'json' or a Go template")),
            run: linux_only!(run::status),
        },
        Leaf {
            path: &["kubernetes", "down"],
            also: &[],
            about: "Delete the local Kubernetes cluster with its data, and undo its changes to this host",
            args: |command| {
                command.arg(bare(
                    "keep-images",
                    "Keep the control plane's images for the next `up`",
                ))
            },
            run: linux_only!(run::down),
        },
        Leaf {
            path: &["kubernetes", "kubelet"],
            also: &[],
            about: "Prepare the pod network and run kubelet; `up` and systemd call this",
            args: |command| command.hide(true),
            run: linux_only!(run::kubelet),
        },
    ]
}
