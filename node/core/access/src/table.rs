//! The one definition of each route: its role, the node that serves it, and its row in docs/reference/labels.md.
//! A route that is not listed is for admins only, and is never forwarded.

use crate::redact::Shape;
use crate::rule::Check::{AllStacks, Build, Create, Enter, InStack, Owned, Plan, Update, Visible};
use crate::rule::Reply::{Document, Events, List, ListIn, Processes, Records};
use crate::rule::Server::{Leader, LeaderOrHost, Manager};
use crate::rule::{Check, Reply, Rule, Server};
use crate::shapes;
use shoal_api_types::access::Role::{self, Admin, Deployer, Discovery, Operator, Viewer};

type Text = &'static str;

/// The first rule that matches applies.
#[rustfmt::skip]
pub static RULES: &[Rule] = &[
    get("/_ping", "system", "ping", Discovery),
    call("HEAD", "/_ping", "system", "ping", Discovery).unaudited(),
    get("/version", "system", "version", Discovery).for_nodes(),
    get("/info", "system", "info", Discovery).reply(Document).shows(&shapes::INFO),
    get("/events", "system", "events", Discovery).reply(Events).for_nodes(),
    get("/system/df", "system", "df", Viewer).check(AllStacks).reply(Document).shows(&shapes::DISK_USAGE),
    post("/auth", "registry", "login", Deployer),
    get("/distribution/{*name}/json", "registry", "inspect", Deployer),

    get("/containers/json", "container", "list", Discovery).reply(List).for_nodes().shows(&shapes::CONTAINER_SUMMARY),
    get("/containers/{id}/json", "container", "inspect", Discovery).check(Visible).reply(Document).for_nodes().shows(&shapes::CONTAINER_OR_TASK),
    get("/containers/{id}/logs", "container", "logs", Viewer).check(Owned).for_nodes(),
    get("/containers/{id}/stats", "container", "stats", Viewer).check(Owned).for_nodes(),
    get("/containers/{id}/top", "container", "top", Viewer).check(Owned).reply(Processes).for_nodes().shows(&shapes::PROCESSES),
    post("/containers/{id}/wait", "container", "wait", Viewer).check(Owned).unaudited().for_nodes(),
    post("/containers/{id}/start", "container", "start", Operator).check(Owned).for_nodes(),
    post("/containers/{id}/stop", "container", "stop", Operator).check(Owned).for_nodes(),
    post("/containers/{id}/restart", "container", "restart", Operator).check(Owned).for_nodes(),
    post("/containers/{id}/kill", "container", "kill", Operator).check(Owned).for_nodes(),
    post("/containers/{id}/pause", "container", "pause", Operator).check(Owned).for_nodes(),
    post("/containers/{id}/unpause", "container", "unpause", Operator).check(Owned).for_nodes(),
    post("/containers/{id}/exec", "container", "exec", Operator).check(Enter).for_nodes(),
    post("/containers/{id}/attach", "container", "attach", Operator).check(Enter).for_nodes(),
    get("/containers/{id}/attach/ws", "container", "attach", Operator).check(Enter).audited().for_nodes(),
    post("/containers/{id}/resize", "container", "resize", Operator).check(Enter).unaudited().for_nodes(),
    delete("/containers/{id}", "container", "remove", Deployer).check(Owned).for_nodes(),
    post("/containers/create", "container", "create", Admin).for_nodes(),
    post("/containers/prune", "container", "prune", Admin).for_nodes(),
    post("/containers/{id}/rename", "container", "rename", Admin).for_nodes(),
    post("/containers/{id}/update", "container", "update", Admin).for_nodes(),
    get("/containers/{id}/changes", "container", "diff", Admin).for_nodes(),
    get("/containers/{id}/export", "container", "export", Admin).audited().for_nodes(),
    call("HEAD", "/containers/{id}/archive", "container", "stat", Admin).unaudited().for_nodes(),
    get("/containers/{id}/archive", "container", "copy-from", Admin).audited().for_nodes(),
    call("PUT", "/containers/{id}/archive", "container", "copy-to", Admin).for_nodes(),
    post("/containers/{id}/move", "container", "move", Admin).for_nodes()
        .doc("node keep sharedMounts", "[moves a container](../reference/across-nodes.md#moving-a-container) to another node"),
    post("/containers/{id}/move-out", "container", "move-out", Admin).for_nodes()
        .doc("node keep sharedMounts", "between nodes: asks the container's node to run a move"),
    get("/containers/{id}/data", "container", "export-data", Admin).audited().for_nodes()
        .doc("mount", "between nodes: a tar of the volume at that path, or for `/` of the container's own layer"),
    call("PUT", "/containers/{id}/data", "container", "import-data", Admin).for_nodes()
        .doc("mount", "between nodes: unpacks such a tar"),
    post("/shoal/containers/{id}/recreate", "container", "recreate", Admin).for_nodes()
        .doc("pull", "[replaces the container](../reference/across-nodes.md#recreating-a-container) and returns the new `Id`"),
    get("/shoal/containers/{id}/files", "container", "list-files", Admin).audited().for_nodes()
        .doc("path", "lists up to 5,000 entries of a directory in the container"),
    get("/shoal/containers/{id}/file", "container", "read-file", Admin).audited().for_nodes()
        .doc("path", "returns one regular file of the container"),
    post("/commit", "container", "commit", Admin),
    get("/containers/{id}/checkpoints", "checkpoint", "list", Admin).for_nodes(),
    post("/containers/{id}/checkpoints", "checkpoint", "create", Admin).for_nodes(),
    delete("/containers/{id}/checkpoints/{checkpoint}", "checkpoint", "remove", Admin).for_nodes(),

    post("/exec/{id}/start", "exec", "start", Operator).check(Enter).for_nodes(),
    post("/exec/{id}/resize", "exec", "resize", Operator).check(Enter).unaudited().for_nodes(),
    get("/exec/{id}/json", "exec", "inspect", Operator).check(Enter).reply(Document).for_nodes().shows(&shapes::EXEC),

    get("/images/json", "image", "list", Viewer).reply(List).for_nodes().shows(&shapes::IMAGE),
    get("/images/{*name}/json", "image", "inspect", Viewer).check(Visible).reply(Document).for_nodes().shows(&shapes::IMAGE),
    get("/images/{*name}/history", "image", "history", Viewer).check(Visible).reply(Document).for_nodes().shows(&shapes::IMAGE_HISTORY),
    // Provenance holds the build's arguments.
    get("/images/{*name}/attestations", "image", "attestations", Admin).for_nodes(),
    get("/images/search", "image", "search", Admin).for_nodes(),
    get("/images/get", "image", "save", Admin).audited().for_nodes(),
    get("/images/{*name}/get", "image", "save", Admin).audited().for_nodes(),
    // All stacks share a node's image names, so whoever sets one chooses the code that others run.
    post("/images/create", "image", "pull", Admin).for_nodes(),
    post("/images/load", "image", "load", Admin).for_nodes(),
    post("/images/prune", "image", "prune", Admin).for_nodes(),
    post("/images/{*name}/tag", "image", "tag", Admin).for_nodes(),
    post("/images/{*name}/push", "image", "push", Admin).for_nodes(),
    delete("/images/{*name}", "image", "remove", Admin).for_nodes(),

    post("/build", "build", "run", Deployer).check(Build),
    post("/build/cancel", "build", "cancel", Admin),
    post("/build/prune", "build", "prune", Admin),
    post("/shoal/build-contexts", "build", "store-context", Deployer).check(Build)
        .doc("stack context", "stores [a deploy's build context](../reference/build-cache.md#the-contexts-of-deploys) from a delta, and returns its digest"),
    get("/shoal/build-contexts/chunks", "build", "list-chunks", Deployer).check(Build)
        .doc("stack context", "lists the chunks to which that delta may refer"),
    post("/grpc", "build", "connect", Admin),
    post("/session", "build", "session", Admin),

    get("/networks", "network", "list", Discovery).reply(List).for_nodes().shows(&shapes::NETWORK),
    get("/networks/", "network", "list", Discovery).reply(List).for_nodes().shows(&shapes::NETWORK),
    get("/networks/{id}", "network", "inspect", Discovery).check(Visible).reply(Document).for_nodes().shows(&shapes::NETWORK),
    get("/shoal/networks/doctor", "network", "doctor", Viewer).check(AllStacks)
        .doc("all", "[checks cluster networks](../deploy/networks.md#troubleshooting) on this node, or on all nodes"),
    get("/swarm/doctor", "network", "doctor", Viewer).check(AllStacks).served(Leader)
        .doc("", "between nodes: collects every node's network check"),
    post("/networks/create", "network", "create", Deployer).check(Create),
    delete("/networks/{id}", "network", "remove", Deployer).check(Owned),
    post("/networks/prune", "network", "prune", Admin),
    post("/networks/{id}/connect", "network", "connect", Admin),
    post("/networks/{id}/disconnect", "network", "disconnect", Admin),
    post("/shoal/networks/{id}/update", "network", "update", Admin).served(Leader)
        .doc("", "[changes the subnet](../reference/networks.md#changing-a-subnet) or the encryption of an overlay network"),
    get("/swarm/networks", "network", "list", Admin).served(Leader)
        .doc("filters", "between nodes: lists the cluster's networks"),
    get("/swarm/networks/{id}", "network", "inspect", Admin).served(Leader)
        .doc("verbose", "between nodes: returns a cluster network"),
    post("/swarm/networks/create", "network", "create", Admin).served(Leader)
        .doc("", "between nodes: creates a cluster network"),
    delete("/swarm/networks/{id}", "network", "remove", Admin).served(Leader)
        .doc("", "between nodes: removes a cluster network"),

    get("/volumes", "volume", "list", Viewer).reply(ListIn("Volumes")).for_nodes().shows(&shapes::VOLUMES),
    get("/volumes/{*name}", "volume", "inspect", Viewer).check(Visible).reply(Document).for_nodes().shows(&shapes::VOLUME),
    delete("/volumes/{*name}", "volume", "remove", Deployer).check(Owned).for_nodes(),
    post("/volumes/create", "volume", "create", Admin).for_nodes(),
    post("/volumes/prune", "volume", "prune", Admin).for_nodes(),
    call("PUT", "/volumes/{name}", "volume", "update", Admin).for_nodes(),
    get("/shoal/volumes/{name}/backup", "volume", "backup", Admin).audited().for_nodes()
        .doc("node live", "returns a [backup](../operate/backups.md#back-up-to-files) of the volume"),
    post("/shoal/volumes/{name}/restore", "volume", "restore", Admin).for_nodes()
        .doc("node force", "creates or replaces the volume from the tar in the body"),
    get("/shoal/volumes/{name}/files", "volume", "list-files", Admin).audited().for_nodes()
        .doc("node path", "lists up to 5,000 entries of a directory in the volume"),
    get("/shoal/volumes/{name}/file", "volume", "read-file", Admin).audited().for_nodes()
        .doc("node path", "returns one regular file of the volume"),
    post("/shoal/project-files", "image", "store-project-files", Deployer).check(InStack).served(Leader)
        .doc("stack digest delta base", "stores the tar of [a project's folder](../reference/project-files.md), and has other nodes copy it"),
    get("/shoal/project-files/chunks", "image", "list-chunks", Deployer).check(InStack).served(Leader)
        .doc("stack digest", "lists the chunks of that tar, to which a delta with it as its base may refer"),
    post("/shoal/project-files/replicate", "image", "replicate-project-files", Deployer).check(InStack).served(Leader)
        .doc("stack digest", "has other nodes copy that tar; 404 if no node has it"),
    get("/shoal/volume-records", "volume", "list-records", Viewer).reply(Records).served(Leader).shows(&shapes::VOLUME_RECORD)
        .doc("name", "lists [the records of volumes](../deploy/volumes.md); with a name, queries the nodes first"),
    post("/shoal/volume-records/plan", "volume", "plan", Deployer).check(Plan).served(Leader)
        .doc("stack", "takes `Services`, `Pruned`, `External`, `DataNode` and `PreferredNode`; returns the `Volumes`, `Refusals` and `Notes` of a deploy. `Reserve` stores each group's node"),
    post("/shoal/volume-records/use", "volume", "use", Admin).served(Leader)
        .doc("name node", "makes that copy the current one"),
    get("/shoal/volume-records/moves", "volume", "list-moves", Admin).served(Leader)
        .doc("", "lists the moves of the last hour"),
    post("/shoal/volume-records/moves", "volume", "move", Admin).served(Leader)
        .doc("name node target force", "[moves a volume with its group](../deploy/volumes.md#move-data-to-another-node)"),
    delete("/shoal/volume-records/moves", "volume", "cancel-move", Admin).served(Leader)
        .doc("name force", "cancels a volume's move"),
    post("/shoal/volume-records/release", "volume", "release", Admin).served(Leader)
        .doc("name node", "releases that copy, or without `node` all copies"),
    post("/shoal/transfers/step", "transfer", "step", Admin).for_nodes()
        .doc("", "between nodes: runs one step of a move"),
    post("/shoal/transfers/send", "transfer", "send", Admin).for_nodes()
        .doc("", "between nodes: reads a move's data from its source"),
    post("/shoal/transfers/receive", "transfer", "receive", Admin).for_nodes()
        .doc("", "between nodes: writes a move's data to its target"),

    get("/shoal/unused/images", "image", "list-unused", Viewer).check(AllStacks).reply(Document).shows(&shapes::UNUSED).for_nodes()
        .doc("node", "lists the ids of [unused](../reference/images.md#unused-images-volumes-and-networks) images"),
    delete("/shoal/unused/images/{id}", "image", "remove-unused", Admin).for_nodes()
        .doc("node", "removes the image if it is still unused"),
    get("/shoal/unused/volumes", "volume", "list-unused", Viewer).check(AllStacks).reply(Document).shows(&shapes::UNUSED).for_nodes()
        .doc("node", "lists the ids of [unused](../reference/images.md#unused-images-volumes-and-networks) volumes"),
    delete("/shoal/unused/volumes/{id}", "volume", "remove-unused", Admin).for_nodes()
        .doc("node", "removes the volume if it is still unused"),
    get("/shoal/unused/networks", "network", "list-unused", Viewer).check(AllStacks).reply(Document).shows(&shapes::UNUSED).for_nodes()
        .doc("node", "lists the ids of [unused](../reference/images.md#unused-images-volumes-and-networks) networks"),
    delete("/shoal/unused/networks/{id}", "network", "remove-unused", Admin).for_nodes()
        .doc("node", "removes the network if it is still unused"),

    get("/services", "service", "list", Discovery).reply(List).served(Leader).shows(&shapes::SERVICE),
    get("/services/{id}", "service", "inspect", Discovery).check(Visible).reply(Document).served(Leader).shows(&shapes::SERVICE),
    get("/services/{id}/explain", "service", "explain", Viewer).check(Owned).reply(Document).served(Leader).shows(&shapes::EXPLANATION)
        .doc("", "[reports why tasks do not run](../operate/daily-tasks.md#find-out-why-a-task-does-not-start)"),
    get("/services/{id}/logs", "service", "logs", Viewer).check(Owned).served(Manager),
    post("/services/{id}/update", "service", "update", Operator).check(Update).served(Leader),
    post("/shoal/services/{id}/run", "service", "run", Operator).check(Owned).served(Leader)
        .doc("replace", "[starts a run of a job](../reference/schedules.md#runs) and returns it; 409 while one has not ended"),
    post("/shoal/services/{id}/rebalance", "service", "rebalance", Operator).check(Owned).served(Leader)
        .doc("", "[starts a rebalance](../reference/services.md#rebalancing) unless the body sets `DryRun`; returns `Moves` or an `Obstacle`. `After` lists moves of other services to take as done"),
    post("/shoal/services/{id}/stop", "service", "stop", Operator).check(Owned).served(Leader)
        .doc("", "[stops the service](../operate/daily-tasks.md#stop-start-and-restart)"),
    post("/shoal/services/{id}/start", "service", "start", Operator).check(Owned).served(Leader)
        .doc("", "[starts the service](../operate/daily-tasks.md#stop-start-and-restart)"),
    post("/shoal/services/{id}/restart", "service", "restart", Operator).check(Owned).served(Leader)
        .doc("", "[restarts the service](../operate/daily-tasks.md#stop-start-and-restart)"),
    post("/shoal/stack-locks/{stack}", "stack", "lock", Operator).check(InStack).unaudited().served(Leader)
        .doc("", "[locks a stack](../reference/deploys.md#concurrent-deploys) for 10 s. Takes `Action` (`take`, `wait`, `renew`, `release`), `Token` and `Holder`; 409 if another token has the lock"),
    get("/shoal/stacks/{stack}/revisions", "stack", "history", Viewer).check(InStack).reply(Document).served(Leader).shows(&shapes::STACK_HISTORY)
        .doc("", "returns the stack's [`Revisions`](../reference/revisions.md#the-history); 501 while a manager runs 0.4.0 or earlier"),
    delete("/shoal/stacks/{stack}/revisions", "stack", "remove-history", Deployer).check(InStack).served(Leader)
        .doc("", "deletes them, and ends a deploy that is being applied"),
    post("/shoal/stacks/{stack}/deploy", "stack", "deploy", Deployer).check(InStack).served(Leader)
        .doc("", "stores a revision, which the leader applies with the user's role. The body is internal to `shoal stack deploy`"),
    post("/shoal/stacks/{stack}/rollback", "stack", "rollback", Operator).check(InStack).served(Leader)
        .doc("", "[rolls the stack back](../reference/revisions.md#rolling-back). Takes a random `Token`, `To`, `LeaveData` and `TimeoutMs`"),
    // The token selects the user's own command, whose output was read with that user's role.
    get("/shoal/stacks/{stack}/progress", "stack", "progress", Operator).check(InStack).served(Leader)
        .doc("token cursor", "returns the output of the deploy or rollback with this token, and at its end the `Result`"),
    post("/services/create", "service", "create", Deployer).check(Create).served(Leader),
    delete("/services/{id}", "service", "remove", Deployer).check(Owned).served(Leader),
    // A move chooses the host of a service that may have access to it, and deletes volumes.
    post("/shoal/services/{id}/move", "service", "move", Admin).served(Leader)
        .doc("", "[moves a replica with its volumes](../deploy/volumes.md#move-data-to-another-node). Takes `Slot`, `Node` and `Force`; `explain` reports it under `Moves`"),
    delete("/shoal/services/{id}/move", "service", "cancel-move", Admin).served(Leader)
        .doc("slot force", "cancels a replica's move"),
    get("/shoal/standbys", "standby", "list", Viewer).reply(List).served(Leader).shows(&shapes::STANDBY)
        .doc("", "lists the [standby copies](../operate/standby.md); `explain` has a service's under `Standbys`"),
    post("/shoal/services/{id}/promote", "service", "promote", Admin).served(Leader)
        .doc("", "switches a replica to its standby copy. Takes `Slot` and `DryRun`, and the `Epoch` and `Lossless` of a preview"),
    post("/shoal/services/{id}/reset-standby", "service", "reset-standby", Admin).served(Leader)
        .doc("slot", "lets recreated volumes replace their standby copy"),

    get("/shoal/ingress", "ingress", "inspect", Viewer).reply(ListIn("Routes")).served(Leader).shows(&shapes::INGRESS)
        .doc("", "the settings, proxies and routes of the [HTTPS ingress](../operate/https.md); `explain` has a service's under `Routes`"),
    get("/shoal/ingress/ca", "ingress", "read-ca", Viewer).reply(Document).served(Leader).shows(&shapes::INTERNAL_ROOT)
        .doc("", "the root certificate for private host names"),
    post("/shoal/ingress/enable", "ingress", "enable", Admin).served(Leader)
        .doc("", "starts the ingress or changes its settings; absent fields keep their values"),
    post("/shoal/ingress/disable", "ingress", "disable", Admin).served(Leader)
        .doc("", "stops the proxies, and keeps the settings and certificates"),
    post("/shoal/ingress/resume", "ingress", "resume", Admin).served(Leader)
        .doc("", "lets a restored cluster order certificates"),
    post("/shoal/ingress/retry", "ingress", "retry", Admin).served(Leader)
        .doc("host", "ends the back-off after a failed order"),

    get("/tasks", "task", "list", Discovery).reply(List).served(Leader).shows(&shapes::TASK),
    get("/tasks/{id}", "task", "inspect", Discovery).check(Visible).reply(Document).served(Leader).shows(&shapes::TASK),
    get("/tasks/{id}/logs", "task", "logs", Viewer).check(Owned).served(Manager),

    get("/secrets", "secret", "list", Viewer).reply(List).served(Leader).shows(&shapes::FILE),
    get("/secrets/{id}", "secret", "inspect", Viewer).check(Visible).reply(Document).served(Leader).shows(&shapes::FILE),
    post("/secrets/create", "secret", "create", Deployer).check(Create).served(Leader),
    post("/secrets/{id}/update", "secret", "update", Deployer).check(Update).served(Leader),
    // With it a secret can be guessed.
    post("/shoal/secrets/{id}/compare", "secret", "compare", Admin).served(Leader)
        .doc("", "returns `Same`: whether the body's `Data` is the secret's"),
    delete("/secrets/{id}", "secret", "remove", Deployer).check(Owned).served(Leader),

    get("/configs", "config", "list", Viewer).reply(List).served(Leader).shows(&shapes::FILE),
    get("/configs/{id}", "config", "inspect", Viewer).check(Visible).reply(Document).audited().served(Leader).shows(&shapes::FILE),
    post("/configs/create", "config", "create", Deployer).check(Create).served(Leader),
    post("/configs/{id}/update", "config", "update", Deployer).check(Update).served(Leader),
    delete("/configs/{id}", "config", "remove", Deployer).check(Owned).served(Leader),

    get("/nodes", "node", "list", Discovery).served(Leader).reply(Document).shows(&shapes::NODE),
    get("/nodes/{id}", "node", "inspect", Discovery).served(Leader).reply(Document).shows(&shapes::NODE),
    get("/shoal/nodes/-/ports", "node", "ports", Admin).served(Leader)
        .doc("", "lists the ports of all nodes' daemons, which [a deployer](../reference/roles.md#what-a-deployer-may-deploy) may not publish"),
    post("/nodes/{id}/update", "node", "update", Admin).served(Leader),
    get("/shoal/nodes/{id}/bound-replicas", "node", "bound-replicas", Admin).served(Leader)
        .doc("", "lists the replicas and jobs that can run only on the node, because it has their data"),
    get("/shoal/nodes/{id}/drain-plan", "node", "drain-plan", Admin).served(Leader)
        .doc("moveVolumes force", "[previews a drain](../reference/moves.md#previews)"),
    post("/shoal/nodes/{id}/move-volumes", "node", "move-volumes", Admin).served(Leader)
        .doc("force", "begins up to 32 moves off the node, and lists those in progress"),
    delete("/nodes/{id}", "node", "remove", Admin).served(Leader),

    // The response holds the join tokens.
    get("/swarm", "swarm", "inspect", Admin).audited().served(Leader),
    get("/swarm/unlockkey", "swarm", "unlock-key", Admin).audited().served(Leader),
    post("/swarm/init", "swarm", "init", Admin),
    post("/swarm/join", "swarm", "join", Admin),
    post("/swarm/leave", "swarm", "leave", Admin),
    post("/swarm/update", "swarm", "update", Admin).served(Leader),
    post("/swarm/join-token", "swarm", "join-token", Admin).served(Leader)
        .doc("", "[creates a join token](../reference/cluster-security.md#join-tokens) from `Role`, `Labels` and `TTL`"),
    post("/swarm/unlock", "swarm", "unlock", Admin),
    post("/shoal/swarm/backup", "swarm", "backup", Admin)
        .doc("stale", "[streams a backup](../reference/backups.md#backup-files) of the cluster"),
    post("/shoal/swarm/managers", "swarm", "locate", Admin)
        .doc("", "tries [new addresses of managers](../operate/recovery.md#changed-addresses), given as `IP:PORT` by node id"),
    post("/shoal/swarm/restore", "swarm", "restore", Admin)
        .doc("listen-addr advertise-addr data-path-addr availability", "[restores a backup](../reference/backups.md#backup-files)"),
    post("/shoal/swarm/start-replicas", "swarm", "start-replicas", Admin)
        .doc("service", "starts this node's replicas with data [without the managers](../reference/failures.md#without-managers)"),
    post("/shoal/swarm/take-over", "swarm", "take-over", Admin)
        .doc("", "makes this machine [the node whose disk it has](../operate/recovery.md#a-cloned-node)"),

    get("/plugins", "plugin", "list", Admin),
    get("/shoal/plugins/remote", "plugin", "resolve", Admin).doc("remote", "returns the digest, configuration and privileges of a [plugin](../reference/plugins.md#plugins-in-a-swarm) in its registry"),
    get("/plugins/privileges", "plugin", "privileges", Admin),
    get("/plugins/{*name}/json", "plugin", "inspect", Admin),
    post("/plugins/pull", "plugin", "install", Admin),
    post("/plugins/create", "plugin", "create", Admin),
    post("/plugins/{*name}/enable", "plugin", "enable", Admin),
    post("/plugins/{*name}/disable", "plugin", "disable", Admin),
    post("/plugins/{*name}/set", "plugin", "set", Admin),
    post("/plugins/{*name}/push", "plugin", "push", Admin),
    post("/plugins/{*name}/upgrade", "plugin", "upgrade", Admin),
    delete("/plugins/{*name}", "plugin", "remove", Admin),

    get("/shoal/trust/policy", "trust", "inspect", Admin)
        .doc("", "returns the node's [trust policies](../reference/trust.md) as `Cluster` and `Host`"),
    call("PUT", "/shoal/trust/policy", "trust", "update", Admin).served(Leader)
        .doc("", "sets the cluster's policy"),
    delete("/shoal/trust/policy", "trust", "remove", Admin).served(Leader)
        .doc("", "removes the cluster's policy"),
    post("/shoal/trust/verify", "trust", "verify", Deployer).check(Check::Verify).unaudited()
        .doc("", "checks `Image` (with optional `ImageID`, `Policy` and `X-Registry-Auth`); returns `ImageID`, `Trusted`, `Refused` and `Reason`"),

    get("/shoal/whoami", "user", "whoami", Discovery)
        .doc("", "returns [the caller](../reference/users.md#api)"),
    get("/shoal/users", "user", "list", Admin)
        .doc("", "lists the [users](../reference/users.md#api)"),
    post("/shoal/users", "user", "add", Admin).served(LeaderOrHost)
        .doc("", "adds a user"),
    post("/shoal/users/{name}/update", "user", "update", Admin).served(LeaderOrHost)
        .doc("", "changes a user's grant"),
    delete("/shoal/users/{name}", "user", "remove", Admin).served(LeaderOrHost)
        .doc("", "removes a user"),
    get("/shoal/users/-/endpoint", "user", "endpoint", Admin).for_nodes()
        .doc("revision", "returns the address at which the node serves users"),
    get("/shoal/ingress/logs", "ingress", "logs", Admin).for_nodes()
        .doc("node tail follow", "streams the log of one node's ingress proxy"),
    // A node that may run containers here can read the log's files anyway.
    get("/shoal/audit", "audit", "read", Admin).for_nodes()
        .doc("node since until user object stack outcome limit", "returns the [audit log](../reference/audit.md#api)"),

    get("/shoal/metrics/targets", "metrics", "targets", Discovery)
        .doc("", "lists the nodes for [Prometheus' service discovery](../reference/metrics.md#service-discovery)"),
    get("/shoal/status", "metrics", "status", Viewer).for_nodes().reply(Document).shows(&shapes::STATUS)
        .doc("node", "returns [each node's view of its health](../reference/metrics.md#status)"),
    get("/shoal/history", "metrics", "history", Viewer).reply(ListIn("Containers")).for_nodes().shows(&shapes::HISTORY)
        .doc("node service stack container points end", "returns [an hour of resource usage](../reference/metrics.md#history)"),
    get("/shoal/problems", "problem", "list", Viewer).reply(ListIn("Problems Advice")).shows(&shapes::PROBLEMS)
        .doc("", "lists the [problems](../reference/problems.md#api) of the cluster or host"),
    get("/shoal/problems/cluster", "problem", "compute", Admin).served(Leader)
        .doc("", "returns the leader's list of problems, for other nodes"),
    get("/shoal/problems/node", "problem", "report", Admin).for_nodes()
        .doc("", "returns one node's part of that list, for the leader"),
    get("/shoal/webhooks", "webhook", "list", Admin).served(LeaderOrHost)
        .doc("", "lists the [webhooks](../operate/problems.md#get-alerts), without their URLs"),
    post("/shoal/webhooks", "webhook", "add", Admin).served(LeaderOrHost)
        .doc("", "adds a webhook"),
    post("/shoal/webhooks/{name}/test", "webhook", "test", Admin).served(LeaderOrHost)
        .doc("", "sends a test message"),
    delete("/shoal/webhooks/{name}", "webhook", "remove", Admin).served(LeaderOrHost)
        .doc("", "removes a webhook"),
    get("/shoal/data", "data", "list", Viewer).reply(ListIn("Sets")).served(LeaderOrHost).shows(&shapes::DATA)
        .doc("name", "lists [data](../operate/backups.md) with its protection and versions, but only the last snapshots"),
    get("/shoal/data/versions", "data", "versions", Admin).served(LeaderOrHost)
        .doc("name", "lists the same with all snapshots, which it reads from the targets"),
    post("/shoal/data/suspend", "data", "suspend", Admin).served(Leader)
        .doc("", "keeps the services in the body, an array of names, stopped until the client disconnects"),
    get("/shoal/backups", "backup", "list", Viewer).reply(List).served(LeaderOrHost).shows(&shapes::BACKUP)
        .doc("", "lists [what is backed up](../operate/backups.md), with the last good backup and any failure"),
    get("/shoal/backups/targets", "backup-target", "list", Admin).served(LeaderOrHost)
        .doc("", "lists the backup targets, without their keys and credentials"),
    post("/shoal/backups/targets", "backup-target", "add", Admin).served(LeaderOrHost)
        .doc("", "adds a backup target"),
    post("/shoal/backups/targets/{name}/update", "backup-target", "update", Admin).served(LeaderOrHost)
        .doc("", "changes a target's address or credentials"),
    delete("/shoal/backups/targets/{name}", "backup-target", "remove", Admin).served(LeaderOrHost)
        .doc("force", "removes a target, but not its backups"),
    post("/shoal/backups/targets/{name}/key", "backup-target", "read-key", Admin).served(LeaderOrHost)
        .doc("", "returns a target's [recovery key](../operate/backups.md#replace-a-lost-or-leaked-key)"),
    post("/shoal/backups/pause", "backup-target", "pause", Admin).served(LeaderOrHost)
        .doc("target", "stops all writes to one target, or to all"),
    post("/shoal/backups/resume", "backup-target", "resume", Admin).served(LeaderOrHost)
        .doc("target", "allows them again"),
    get("/shoal/backups/snapshots", "backup", "snapshots", Admin).served(LeaderOrHost)
        .doc("name", "lists a source's complete snapshots"),
    post("/shoal/backups/approve", "backup", "approve", Admin).served(LeaderOrHost)
        .doc("name", "[approves](../reference/backups.md#containers-on-restricted-workers) the backups of a restricted worker's containers, a shorter retention, or data that has shrunk"),
    post("/shoal/backups/run", "backup", "run", Admin).served(LeaderOrHost)
        .doc("", "runs backups now, and streams their progress"),
    post("/shoal/backups/restore", "backup", "restore", Admin).served(LeaderOrHost)
        .doc("", "restores volumes from a snapshot, and streams the progress"),
    post("/shoal/backups/repair", "backup", "repair", Admin).served(LeaderOrHost)
        .doc("name", "[repairs](../reference/backups.md#failures-checks-and-repair) damaged repositories, and streams the progress"),
    post("/shoal/backups/delete", "backup", "delete", Admin).served(LeaderOrHost)
        .doc("name", "deletes the snapshots of inactive sources, and streams the progress"),
    post("/shoal/backups/check", "backup", "check", Admin).served(LeaderOrHost)
        .doc("", "verifies repositories, and streams the progress"),
    get("/shoal/backups/dump", "backup", "read-dump", Admin).audited().served(LeaderOrHost)
        .doc("name snapshot", "returns the saved output of a dump command"),
    post("/shoal/data/restore", "backup", "restore-version", Admin).served(LeaderOrHost)
        .doc("", "[restores](../operate/restoring.md) a version of data, keeps what it replaces, and streams the progress"),
    get("/shoal/data/content", "backup", "read-version", Admin).audited().served(LeaderOrHost)
        .doc("name path version at", "returns a version's dump, one of its files, or a directory as a tar archive"),
    post("/shoal/data/remove", "backup", "remove-version", Admin).served(LeaderOrHost)
        .doc("", "deletes a kept version"),
    post("/shoal/backups/recover", "backup", "recover", Admin)
        .doc("", "restores a cluster's state, images and catalog from a target, on an empty host"),
    post("/shoal/backup-jobs", "backup", "run-job", Admin).for_nodes()
        .doc("", "between nodes: runs restic for one repository"),
    post("/shoal/ui/links", "dashboard", "link", Viewer)
        .doc("", "creates a one-time link to [the dashboard](../reference/dashboard.md#api); returns `Code` and `URL`"),
    post("/shoal/ui/tunnel", "dashboard", "connect", Viewer).unaudited()
        .doc("", "upgrades the connection to carry a browser's requests to the dashboard"),
    post("/shoal/ui/sessions", "dashboard", "sync-sessions", Viewer).unaudited()
        .doc("", "upgrades the connection, on which `shoal ui` keeps its [sessions](../reference/dashboard.md#links-and-sessions) for the next daemon"),
];

const fn call(method: Text, pattern: Text, kind: Text, action: Text, role: Role) -> Rule {
    Rule {
        method,
        pattern,
        kind,
        action,
        role,
        audited: true,
        check: Check::None,
        reply: Reply::Opaque,
        shape: &shapes::NUMBERS,
        server: Server::Node,
        for_nodes: false,
        query: "",
        purpose: "",
    }
}

const fn get(pattern: Text, kind: Text, action: Text, role: Role) -> Rule {
    call("GET", pattern, kind, action, role).unaudited()
}

const fn post(pattern: Text, kind: Text, action: Text, role: Role) -> Rule {
    call("POST", pattern, kind, action, role)
}

const fn delete(pattern: Text, kind: Text, action: Text, role: Role) -> Rule {
    call("DELETE", pattern, kind, action, role)
}

impl Rule {
    const fn audited(mut self) -> Self {
        self.audited = true;
        self
    }

    const fn unaudited(mut self) -> Self {
        self.audited = false;
        self
    }

    const fn shows(self, shape: &'static Shape) -> Self {
        Self { shape, ..self }
    }

    const fn served(self, server: Server) -> Self {
        Self { server, ..self }
    }

    const fn for_nodes(mut self) -> Self {
        self.for_nodes = true;
        self
    }

    const fn doc(self, query: Text, purpose: Text) -> Self {
        Self {
            query,
            purpose,
            ..self
        }
    }

    const fn check(self, check: Check) -> Self {
        Self { check, ..self }
    }

    const fn reply(self, reply: Reply) -> Self {
        Self { reply, ..self }
    }
}
