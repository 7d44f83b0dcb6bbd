//! The decisions of `shoal kubernetes`: the configuration for kubeadm, the pod network, and the user's kubeconfig.
//!
//! Pure: text and values in, text and values out. `node/kubernetes` does the I/O.

pub mod kubeadm;
pub mod kubeconfig;
pub mod network;
pub mod status;
pub mod yaml;

#[cfg(test)]
mod tests;

/// The name of the node, of the cluster, and of the kubeconfig's context and user.
pub const NAME: &str = "shoal";
/// Holds the record of what `up` changed, kubeadm's configuration and etcd's data.
pub const STATE_DIRECTORY: &str = "/var/lib/shoal-kubernetes";

/// The error is a sentence for the user.
pub type Result<T> = std::result::Result<T, String>;
