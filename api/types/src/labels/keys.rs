//! The keys of Shoal's labels.

/// Service: `sticky`, `strict` or `none`.
pub const VOLUME_AFFINITY: &str = "shoal.volumes.affinity";
/// Service: its volumes and writable host paths have one copy, and other services with the same value may write to them too.
pub const VOLUME_GROUP: &str = "shoal.volumes.group";
/// Service: run on the node of this volume or host path, without mounting it.
pub const VOLUME_FOLLOW: &str = "shoal.volumes.follow";
/// Service: `replicas` lets its own tasks write to a volume at the same time, `true` any tasks.
pub const VOLUME_SHARED: &str = "shoal.volumes.shared";
/// Service: the data that a change may leave behind, as its refusal names it, with commas between the names.
pub const VOLUME_LEAVE: &str = "shoal.volumes.leave";
/// Service: host paths that show the same files on all nodes, with commas between them.
pub const SHARED_PATHS: &str = "shoal.volumes.shared-paths";
/// Service: `true` makes its tasks behave like Compose's containers. It replaces no running task.
pub const COMPOSE: &str = "shoal.compose";
/// Container label of a service: use the network namespace of this service's task, and run on its node.
pub const NETWORK_OF: &str = "shoal.network-of";

/// Service or plain container: the name of the target for its backups.
pub const BACKUP: &str = "shoal.backup";
pub const BACKUP_SCHEDULE: &str = "shoal.backup.schedule";
pub const BACKUP_TIMEZONE: &str = "shoal.backup.timezone";
pub const BACKUP_KEEP: &str = "shoal.backup.keep";
pub const BACKUP_DUMP: &str = "shoal.backup.dump";
pub const BACKUP_SCOPE: &str = "shoal.backup.scope";
pub const BACKUP_EXCLUDE: &str = "shoal.backup.exclude";
pub const DATA: &str = "shoal.data";
pub const MAX_FREEZE: &str = "shoal.volumes.max-freeze";
/// Service or plain container: `true` accepts that its backups and standby copies leave out some writable mounts.
pub const ALLOW_PARTIAL: &str = "shoal.volumes.allow-partial";
/// Service: its host names in the HTTPS ingress.
pub const HTTP_HOST: &str = "shoal.http.host";
pub const HTTP_PORT: &str = "shoal.http.port";
pub const HTTP_PATH: &str = "shoal.http.path";
pub const HTTP_TLS: &str = "shoal.http.tls";
pub const HTTP_CERTIFICATE_SECRET: &str = "shoal.http.certificate-secret";
pub const HTTP_PROTOCOL: &str = "shoal.http.protocol";
pub const HTTP_EXACT: &str = "shoal.http.exact";
pub const HTTP_ALLOW: &str = "shoal.http.allow";
pub const HTTP_REDIRECT: &str = "shoal.http.redirect";
pub const HTTP_REDIRECT_STATUS: &str = "shoal.http.redirect-status";
pub const HTTP_RESPOND: &str = "shoal.http.respond";
pub const HTTP_AUTH: &str = "shoal.http.auth";
pub const HTTP_AUTH_HEADERS: &str = "shoal.http.auth-headers";
pub const HTTP_STRIP: &str = "shoal.http.strip";
pub const HTTP_COMPRESS: &str = "shoal.http.compress";
pub const HTTP_STICKY: &str = "shoal.http.sticky";
/// These three are patterns: a user chooses the parts in upper case.
pub const HTTP_HEADERS: &str = "shoal.http.headers.NAME";
pub const HTTP_REQUEST_HEADERS: &str = "shoal.http.request-headers.NAME";
pub const HTTP_ROUTES: &str = "shoal.http.routes.NAME.KEY";
/// Service: the interval at which its volumes are copied to a second node.
pub const STANDBY: &str = "shoal.volumes.standby";
pub const STANDBY_RATE: &str = "shoal.volumes.standby.rate";
pub const FAILOVER: &str = "shoal.volumes.failover";
pub const FAILOVER_MAX_LOSS: &str = "shoal.volumes.failover.max-loss";

pub const WORKER_FORWARDING: &str = "io.shoal.worker-forwarding";
pub const ENCRYPT: &str = "io.shoal.encrypt";
pub const MANAGERS: &str = "io.shoal.managers";
pub const FULL_MESH_NODES: &str = "io.shoal.full-mesh-nodes";
pub const PROMOTE: &str = "io.shoal.promote";
pub const PROGRESS_DEADLINE: &str = "shoal.update.progress-deadline";
pub const NODE_LOSS: &str = "shoal.node-loss";
pub const NODE_LOSS_LEASE: &str = "shoal.node-loss.lease";
pub const DEPENDS_ON: &str = "shoal.depends-on";
pub const DEPENDS_ON_SETTLE: &str = "shoal.depends-on.settle";
pub const CRON: &str = "shoal.cron";
pub const CRON_TIMEZONE: &str = "shoal.cron.timezone";
pub const CRON_OVERLAP: &str = "shoal.cron.overlap";
pub const CRON_CATCH_UP: &str = "shoal.cron.catch-up";
pub const CRON_TIMEOUT: &str = "shoal.cron.timeout";
pub const REBALANCE: &str = "shoal.rebalance";
pub const REBALANCE_DELAY: &str = "shoal.rebalance.delay";
pub const LOCAL_FIRST: &str = "shoal.publish.local-first";
pub const PROXY_PROTOCOL: &str = "shoal.publish.proxy-protocol";
/// Service or container: the container's ports that are published only to private addresses, with commas between them.
pub const PRIVATE_PORTS: &str = "shoal.publish.private";
pub const SHARED_WITH: &str = "shoal.shared-with";
pub const RESTART_UNHEALTHY: &str = "shoal.restart-unhealthy";
pub const STACK_TAKEOVER: &str = "shoal.stack.takeover";
pub const STACK_REVISION: &str = "shoal.stack.revision";
/// Marks routes that the Compose file has outside of `deploy.labels`. Without the prefix, because release 0.4 warns of unknown labels.
pub const STACK_OWN_ROUTES: &str = "stack.own-routes";
pub const STACK_DATA_NODE: &str = "shoal.stack.data-node";
/// Service and its containers: the names of its stack's other services, with commas between them.
pub const STACK_NAMES: &str = "shoal.stack.names";
/// Job: the name of the service whose `pre_start` step it is.
pub const PRE_START: &str = "shoal.stack.pre-start";
pub const NODE_NETWORKS: &str = "shoal.node-networks";
pub const FAILED_STEP: &str = "io.shoal.failed-step";
pub const PROJECT_FILES: &str = "shoal.project-files";
pub const PRIVATE_TO: &str = "shoal.private-to";
/// Container label of a service: its task's fixed addresses, as `NETWORK=ADDRESS` with commas between them.
pub const ADDRESSES: &str = "shoal.addresses";
/// Service: addresses on its networks that only a service with them in [`ADDRESSES`] gets.
pub const RESERVED_ADDRESSES: &str = "shoal.addresses.reserved";
/// Container label of a service: the binds that SELinux nodes relabel, as `TARGET:z` or `TARGET:Z` with commas between them.
pub const SELINUX_RELABEL: &str = "shoal.selinux.relabel";
/// Container label of a service: the sources of the binds that a deployer has added, with commas between them.
pub const GRANTED_FOLDERS: &str = "shoal.granted-folders";
/// Service: the exposed ports of its containers. It replaces no running task.
pub const EXPOSE: &str = "shoal.expose";
/// Container of a task: its service's name, which resolves to the task itself there, as do its aliases.
pub const OWN_NAME: &str = "shoal.own-name";
/// No label, but an IPAM option of an overlay network without a subnet: the addresses that it must have.
pub const IPAM_CAPACITY: &str = "shoal.capacity";
