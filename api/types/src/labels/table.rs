//! Every label of Shoal's own. A key without a row is refused as unknown. The `shoal.run.*` labels are in
//! [`run_options::ALL`](crate::swarm::run_options::ALL).

use super::Level::{Managers, Nodes};
use super::Values::{Count, Duration, Internal, Name, OneOf, Parsed, Paths, StackState};
use super::keys::*;
use super::{Label, Level, Place, Values};
use crate::access::Role::{self, Admin, Deployer};

type Levels = &'static [(Option<&'static str>, Level)];

const fn row(
    key: &'static str,
    places: &'static [Place],
    values: Values,
    role: Role,
    levels: Levels,
    description: &'static str,
) -> Label {
    Label {
        key,
        places,
        values,
        role,
        levels,
        description,
    }
}

const SWARM: &[Place] = &[Place::Swarm];
const SERVICE: &[Place] = &[Place::Service];
const SERVICE_OR_CONTAINER: &[Place] = &[Place::Service, Place::Container];
const SWITCH: Values = OneOf(&["true", "false"]);
const ANY_BUILD: Levels = &[];
const MANAGERS_3: Levels = &[(None, Managers(3))];
const MANAGERS_5: Levels = &[(None, Managers(5))];
const NODES_5: Levels = &[(None, Nodes(5))];
const NODES_7: Levels = &[(None, Nodes(7))];
const NODES_8: Levels = &[(None, Nodes(8))];

/// A deployer may set a label that affects only its own service. If the value names another object, `core/access` must check that.
#[rustfmt::skip]
pub const ALL: &[Label] = &[
    row(WORKER_FORWARDING, SWARM, OneOf(&["true", "false", "on", "off", "1", "0"]), Admin, ANY_BUILD,
        "[whether workers serve the cluster's API](../security/cluster-security.md#worker-forwarding); default `true`"),
    row(ENCRYPT, SWARM, SWITCH, Admin, ANY_BUILD,
        "[whether all overlay networks are encrypted](../deploy/networks.md#encryption); default `false`. An update that omits it keeps it"),
    row(MANAGERS, SWARM, OneOf(&["3", "5", "7"]), Admin, ANY_BUILD,
        "[the number of managers to keep](../security/cluster-security.md#managers)"),
    row(FULL_MESH_NODES, SWARM, Count, Admin, ANY_BUILD,
        "[up to how many nodes all know each other](../operate/large-clusters.md); default 256"),
    row(PROMOTE, &[Place::Node], SWITCH, Admin, ANY_BUILD,
        "whether the leader may promote the node to keep that number of managers; default `true`. A join token can set it"),
    row(PROGRESS_DEADLINE, SERVICE, Duration, Deployer, ANY_BUILD,
        "[when a stuck update stops](../deploy/services.md#the-progress-deadline)"),
    row(VOLUME_AFFINITY, SERVICE, OneOf(&["sticky", "strict", "none"]), Deployer, ANY_BUILD,
        "[whether a replica stays with its volumes](../deploy/volumes.md#volume-affinity); default `sticky`, and `strict` with `shoal stack deploy`, a backup or a standby"),
    row(VOLUME_GROUP, SERVICE, Name, Deployer, MANAGERS_5,
        "its [volumes](../deploy/volumes.md#sharing-a-volume) and writable host paths have one copy, to which services with the same name may write too"),
    row(VOLUME_FOLLOW, SERVICE, Name, Deployer, MANAGERS_5,
        "runs on the node of this volume or host path, without mounting it"),
    row(VOLUME_SHARED, SERVICE_OR_CONTAINER, OneOf(&["replicas", "true", "false"]), Deployer, MANAGERS_5,
        "its own replicas, or with `true` any tasks, may write to its volumes at the same time; default `false`"),
    row(VOLUME_LEAVE, SERVICE, Name, Deployer, ANY_BUILD,
        "[confirms a change that leaves this data behind](../deploy/volumes.md#changes-that-need-confirmation): the names from the refusal, with commas between them"),
    row(SHARED_PATHS, SERVICE, Paths, Deployer, MANAGERS_5,
        "host paths that show the same files on all nodes"),
    row(BACKUP, SERVICE_OR_CONTAINER, Name, Deployer, NODES_7,
        "[backs up its data](../operate/backups.md) to this target, or to several with commas between them"),
    row(BACKUP_SCHEDULE, SERVICE_OR_CONTAINER, Parsed, Deployer, NODES_7,
        "[the times of its backups](../operate/backups.md#schedule-and-retention), or `off`; default `0 3 * * *`"),
    row(BACKUP_TIMEZONE, SERVICE_OR_CONTAINER, Parsed, Deployer, NODES_7,
        "the time zone of that schedule; default `UTC`"),
    row(BACKUP_KEEP, SERVICE_OR_CONTAINER, Parsed, Deployer, NODES_7,
        "[the backups to keep](../operate/backups.md#schedule-and-retention): a number, `all` or rules; default `last=7,daily=7,weekly=4,monthly=6`"),
    row(BACKUP_DUMP, SERVICE_OR_CONTAINER, Parsed, Deployer, NODES_7,
        "[a shell command](../operate/backups.md#dumps) whose output is saved instead of the volumes"),
    row(BACKUP_SCOPE, SERVICE_OR_CONTAINER, OneOf(&["all", "default"]), Deployer, NODES_8,
        "`all` [saves all volumes and host folders](../operate/backups.md#dumps), also beside a dump and in a series that has left some out"),
    row(BACKUP_EXCLUDE, SERVICE_OR_CONTAINER, Paths, Deployer, NODES_8,
        "[paths in the container that are not backed up](../operate/backups.md#leaving-data-out)"),
    row(DATA, SERVICE_OR_CONTAINER, OneOf(&["disposable", "persistent"]), Deployer, ANY_BUILD,
        "[whether its data needs backups](../operate/backups.md#leaving-data-out); default `persistent`"),
    row(MAX_FREEZE, SERVICE_OR_CONTAINER, Parsed, Deployer, NODES_7,
        "[the longest freeze](../operate/consistent-points.md) for a backup or a standby copy: up to `10m`; default `2s`"),
    row(ALLOW_PARTIAL, SERVICE_OR_CONTAINER, SWITCH, Deployer, NODES_7,
        "ends the warning about [mounts that a backup or standby leaves out](../operate/backups.md#what-is-backed-up); default `false`"),
    row(STANDBY, SERVICE, Parsed, Deployer, NODES_7,
        "[copies its volumes to a second node](../operate/standby.md) at this interval: `1s` to `24h`"),
    row(STANDBY_RATE, SERVICE, Parsed, Deployer, NODES_7,
        "limits that copy to so many bytes per second, such as `20MB`"),
    row(FAILOVER, SERVICE, OneOf(&["manual", "auto"]), Deployer, NODES_7,
        "[whether the standby takes over by itself](../operate/standby.md#automatic-failover); default `manual`"),
    row(FAILOVER_MAX_LOSS, SERVICE, Parsed, Deployer, NODES_7,
        "the longest period of writes that an automatic failover may lose; default three intervals plus the lease, and at least `5m`"),
    row(HTTP_HOST, SERVICE, Parsed, Deployer, NODES_7,
        "[serves it over HTTPS](../operate/https.md) under these host names, with commas between them"),
    row(HTTP_PORT, SERVICE, Parsed, Deployer, NODES_7,
        "the container's port for those requests; default the only TCP port that the service or its image names, else `80`"),
    row(HTTP_PATH, SERVICE, Parsed, Deployer, NODES_7,
        "limits the route to a prefix such as `/api`, which is not stripped; default `/`"),
    row(HTTP_TLS, SERVICE, Parsed, Deployer, NODES_7,
        "the certificate's source: `acme`, `internal`, `secret:NAME` or `off`; default `acme`, and `internal` for private names"),
    row(HTTP_PROTOCOL, SERVICE, OneOf(&["http1", "h2c"]), Deployer, NODES_7,
        "what the proxy speaks to the container; default `http1`, and `h2c` for gRPC requests"),
    row(COMPOSE, SERVICE, SWITCH, Deployer, MANAGERS_5,
        "its tasks [behave like Compose's containers](../deploy/stacks.md); default `false`, and `true` with `shoal stack deploy`"),
    row(NODE_LOSS, SERVICE, OneOf(&["replace", "wait", "at-most-once"]), Deployer, &[(Some("wait"), Managers(4)), (Some("at-most-once"), Nodes(4))],
        "[what happens to a task whose node is down](../operate/failures.md#choosing-a-policy-for-a-service); default `replace`"),
    row(NODE_LOSS_LEASE, SERVICE, Parsed, Deployer, ANY_BUILD,
        "[how long an at-most-once task runs without the managers](../operate/failures.md#at-most-once), and the lease for [automatic failover](../operate/standby.md#automatic-failover): `5s` to `1h`; default `30s`"),
    row(DEPENDS_ON, SERVICE, Parsed, Deployer, MANAGERS_3,
        "[start order](../deploy/services.md#start-order): `NAME:started`, `NAME:healthy` or `NAME:completed`, with commas between them"),
    row(DEPENDS_ON_SETTLE, SERVICE, Parsed, Deployer, MANAGERS_3,
        "[the wait for the rest of a deploy](../deploy/services.md#start-order-with-docker-stack-deploy); default `10s`"),
    row(CRON, SERVICE, Parsed, Deployer, MANAGERS_3,
        "[runs a job on a schedule](../deploy/schedules.md) such as `0 3 * * *`"),
    row(CRON_TIMEZONE, SERVICE, Parsed, Deployer, MANAGERS_3,
        "[the schedule's time zone](../deploy/schedules.md#labels)"),
    row(CRON_OVERLAP, SERVICE, Parsed, Deployer, MANAGERS_3,
        "[what happens if the previous run has not ended](../deploy/schedules.md#labels)"),
    row(CRON_CATCH_UP, SERVICE, Parsed, Deployer, MANAGERS_3,
        "[whether a missed run starts late](../deploy/schedules.md#labels)"),
    row(CRON_TIMEOUT, SERVICE, Parsed, Deployer, MANAGERS_3,
        "[how long a run may take](../deploy/schedules.md#labels)"),
    row(REBALANCE, SERVICE, Parsed, Deployer, &[(Some("auto"), Nodes(3)), (None, Managers(3))],
        "`auto` [moves replicas to a node that has returned](../deploy/services.md#automatic-rebalancing); default `off`"),
    row(REBALANCE_DELAY, SERVICE, Parsed, Deployer, MANAGERS_3,
        "how long that node must have been ready; default `5m`"),
    row(LOCAL_FIRST, SERVICE, Parsed, Deployer, ANY_BUILD,
        "[a node prefers its own tasks](../deploy/networks.md#published-ports-of-services): `all`, or ports such as `8080,53/udp`"),
    row(PROXY_PROTOCOL, SERVICE, Parsed, Deployer, ANY_BUILD,
        "[tasks get the client's address](../deploy/networks.md#published-ports-of-services): `all`, or TCP ports"),
    row(SHARED_WITH, &[Place::Network, Place::Secret, Place::Config], Parsed, Admin, ANY_BUILD,
        "[deployers of these stacks may use it](../security/roles.md#sharing-with-a-stack): names with commas between them, or `*`"),
    row(NETWORK_OF, &[Place::ContainerSpec], Name, Deployer, NODES_5,
        "uses the network namespace of this service's task, and runs on its node"),
    row(ADDRESSES, &[Place::ContainerSpec], Parsed, Deployer, NODES_5,
        "[fixed addresses](../deploy/networks.md#fixed-addresses) of its one task: `NETWORK=ADDRESS`, with commas between them"),
    row(RESERVED_ADDRESSES, SERVICE, Parsed, Deployer, MANAGERS_5,
        "[keeps these addresses free](../deploy/networks.md#fixed-addresses) for the services that will have them"),
    row(SELINUX_RELABEL, &[Place::ContainerSpec], Parsed, Admin, ANY_BUILD,
        "[relabels the host paths of these binds](../security/selinux.md#services-and-stacks): `TARGET:z` or `TARGET:Z`, with commas between them"),
    row(EXPOSE, SERVICE, Parsed, Deployer, ANY_BUILD,
        "the `ExposedPorts` of new containers, such as `80,53/udp,8000-8010`"),
    row(RESTART_UNHEALTHY, &[Place::ContainerSpec, Place::Container], OneOf(&["true", "false", "1", "0"]), Deployer, ANY_BUILD,
        "restarts the container when it turns unhealthy; default `false`. An annotation has the same effect"),
    row(STACK_REVISION, SERVICE, StackState, Deployer, ANY_BUILD,
        "the deploy that last changed it, for [`stack rollback`](../deploy/stacks.md#rolling-back)"),
    row(STACK_DATA_NODE, SERVICE, StackState, Deployer, ANY_BUILD,
        "the stack's `--data-node`, for later deploys"),
    row(OWN_NAME, &[Place::Container], Internal, Admin, ANY_BUILD,
        "the service's name, if it [resolves to the task itself](../deploy/networks.md#service-discovery-and-dns)"),
    row(STACK_TAKEOVER, SERVICE, StackState, Deployer, ANY_BUILD,
        "a hash of the project files that it still [gets as an earlier release sent them](../operate/upgrading.md#stacks-of-earlier-releases)"),
    row(PROJECT_FILES, &[Place::Volume], StackState, Deployer, ANY_BUILD,
        "in a service's mount: the [project files](../deploy/project-files.md#writable-folders) that seed the volume"),
    row(NODE_NETWORKS, &[Place::Container], Internal, Admin, ANY_BUILD,
        "the networks that the node created for a task"),
    row(PRIVATE_TO, &[Place::Container], Internal, Admin, ANY_BUILD,
        "the only stack that [may use an image](../security/roles.md#builds); its containers inherit the label"),
    row(FAILED_STEP, &[Place::Container], Internal, Admin, ANY_BUILD,
        "marks the image of a failed build step, and thereby its containers"),
];
