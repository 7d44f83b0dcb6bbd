//! The one table from route to role. A route that is not listed is for admins only.

use crate::rule::Check::{AllStacks, Build, Create, Enter, InStack, Owned, Plan, Update, Visible};
use crate::rule::Reply::{Document, Events, List, ListIn, Processes, Records};
use crate::rule::{Check, Reply, Rule};
use shoal_api_types::access::Role::{self, Admin, Deployer, Discovery, Operator, Viewer};

type Text = &'static str;

/// The first rule that matches applies.
#[rustfmt::skip]
pub static RULES: &[Rule] = &[
    get("/_ping", "system", "ping", Discovery),
    call("HEAD", "/_ping", "system", "ping", Discovery).unaudited(),
    get("/version", "system", "version", Discovery),
    get("/info", "system", "info", Discovery).reply(Document),
    get("/events", "system", "events", Discovery).reply(Events),
    get("/system/df", "system", "df", Viewer).check(AllStacks).reply(Document),
    post("/auth", "registry", "login", Deployer),
    get("/distribution/{*name}/json", "registry", "inspect", Deployer),

    get("/containers/json", "container", "list", Discovery).reply(List),
    get("/containers/{id}/json", "container", "inspect", Discovery).check(Visible).reply(Document),
    get("/containers/{id}/logs", "container", "logs", Viewer).check(Owned),
    get("/containers/{id}/stats", "container", "stats", Viewer).check(Owned),
    get("/containers/{id}/top", "container", "top", Viewer).check(Owned).reply(Processes),
    post("/containers/{id}/wait", "container", "wait", Viewer).check(Owned).unaudited(),
    post("/containers/{id}/start", "container", "start", Operator).check(Owned),
    post("/containers/{id}/stop", "container", "stop", Operator).check(Owned),
    post("/containers/{id}/restart", "container", "restart", Operator).check(Owned),
    post("/containers/{id}/kill", "container", "kill", Operator).check(Owned),
    post("/containers/{id}/pause", "container", "pause", Operator).check(Owned),
    post("/containers/{id}/unpause", "container", "unpause", Operator).check(Owned),
    post("/containers/{id}/exec", "container", "exec", Operator).check(Enter),
    post("/containers/{id}/attach", "container", "attach", Operator).check(Enter),
    get("/containers/{id}/attach/ws", "container", "attach", Operator).check(Enter).audited(),
    post("/containers/{id}/resize", "container", "resize", Operator).check(Enter).unaudited(),
    delete("/containers/{id}", "container", "remove", Deployer).check(Owned),
    post("/containers/create", "container", "create", Admin),
    post("/containers/prune", "container", "prune", Admin),
    post("/containers/{id}/rename", "container", "rename", Admin),
    post("/containers/{id}/update", "container", "update", Admin),
    get("/containers/{id}/changes", "container", "diff", Admin),
    get("/containers/{id}/export", "container", "export", Admin).audited(),
    call("HEAD", "/containers/{id}/archive", "container", "stat", Admin).unaudited(),
    get("/containers/{id}/archive", "container", "copy-from", Admin).audited(),
    call("PUT", "/containers/{id}/archive", "container", "copy-to", Admin),
    post("/containers/{id}/move", "container", "move", Admin),
    post("/containers/{id}/move-out", "container", "move-out", Admin),
    get("/containers/{id}/data", "container", "export-data", Admin).audited(),
    call("PUT", "/containers/{id}/data", "container", "import-data", Admin),
    post("/commit", "container", "commit", Admin),
    get("/containers/{id}/checkpoints", "checkpoint", "list", Admin),
    post("/containers/{id}/checkpoints", "checkpoint", "create", Admin),
    delete("/containers/{id}/checkpoints/{checkpoint}", "checkpoint", "remove", Admin),

    post("/exec/{id}/start", "exec", "start", Operator).check(Enter),
    post("/exec/{id}/resize", "exec", "resize", Operator).check(Enter).unaudited(),
    get("/exec/{id}/json", "exec", "inspect", Operator).check(Enter).reply(Document),

    get("/images/json", "image", "list", Viewer).reply(List),
    get("/images/{*name}/json", "image", "inspect", Viewer).check(Visible).reply(Document),
    get("/images/{*name}/history", "image", "history", Viewer).check(Visible).reply(Document),
    // Provenance holds the build's arguments.
    get("/images/{*name}/attestations", "image", "attestations", Admin),
    get("/images/search", "image", "search", Admin),
    get("/images/get", "image", "save", Admin).audited(),
    get("/images/{*name}/get", "image", "save", Admin).audited(),
    // All stacks share a node's image names, so whoever sets one chooses the code that others run.
    post("/images/create", "image", "pull", Admin),
    post("/images/load", "image", "load", Admin),
    post("/images/prune", "image", "prune", Admin),
    post("/images/{*name}/tag", "image", "tag", Admin),
    post("/images/{*name}/push", "image", "push", Admin),
    delete("/images/{*name}", "image", "remove", Admin),

    post("/build", "build", "run", Deployer).check(Build),
    post("/build/cancel", "build", "cancel", Admin),
    post("/build/prune", "build", "prune", Admin),
    post("/grpc", "build", "connect", Admin),
    post("/session", "build", "session", Admin),

    get("/networks", "network", "list", Discovery).reply(List),
    get("/networks/", "network", "list", Discovery).reply(List),
    get("/networks/{id}", "network", "inspect", Discovery).check(Visible).reply(Document),
    get("/shoal/networks/doctor", "network", "doctor", Viewer).check(AllStacks),
    get("/swarm/doctor", "network", "doctor", Viewer).check(AllStacks),
    post("/networks/create", "network", "create", Deployer).check(Create),
    delete("/networks/{id}", "network", "remove", Deployer).check(Owned),
    post("/networks/prune", "network", "prune", Admin),
    post("/networks/{id}/connect", "network", "connect", Admin),
    post("/networks/{id}/disconnect", "network", "disconnect", Admin),
    get("/swarm/networks", "network", "list", Admin),
    get("/swarm/networks/{id}", "network", "inspect", Admin),
    post("/swarm/networks/create", "network", "create", Admin),
    delete("/swarm/networks/{id}", "network", "remove", Admin),

    get("/volumes", "volume", "list", Viewer).reply(ListIn("Volumes")),
    get("/volumes/{*name}", "volume", "inspect", Viewer).check(Visible).reply(Document),
    delete("/volumes/{*name}", "volume", "remove", Deployer).check(Owned),
    post("/volumes/create", "volume", "create", Admin),
    post("/volumes/prune", "volume", "prune", Admin),
    call("PUT", "/volumes/{name}", "volume", "update", Admin),
    get("/shoal/volumes/{name}/backup", "volume", "backup", Admin).audited(),
    post("/shoal/volumes/{name}/restore", "volume", "restore", Admin),
    post("/shoal/project-files", "image", "store-project-files", Deployer).check(InStack),
    post("/shoal/project-files/replicate", "image", "replicate-project-files", Deployer).check(InStack),
    get("/shoal/volume-records", "volume", "list-records", Viewer).reply(Records),
    post("/shoal/volume-records/plan", "volume", "plan", Deployer).check(Plan),
    post("/shoal/volume-records/use", "volume", "use", Admin),
    get("/shoal/volume-records/moves", "volume", "list-moves", Admin),
    post("/shoal/volume-records/moves", "volume", "move", Admin),
    delete("/shoal/volume-records/moves", "volume", "cancel-move", Admin),
    post("/shoal/volume-records/release", "volume", "release", Admin),
    post("/shoal/transfers/step", "transfer", "step", Admin),
    post("/shoal/transfers/send", "transfer", "send", Admin),
    post("/shoal/transfers/receive", "transfer", "receive", Admin),

    get("/services", "service", "list", Discovery).reply(List),
    get("/services/{id}", "service", "inspect", Discovery).check(Visible).reply(Document),
    get("/services/{id}/explain", "service", "explain", Viewer).check(Owned).reply(Document),
    get("/services/{id}/logs", "service", "logs", Viewer).check(Owned),
    post("/services/{id}/update", "service", "update", Operator).check(Update),
    post("/shoal/services/{id}/run", "service", "run", Operator).check(Owned),
    post("/shoal/services/{id}/rebalance", "service", "rebalance", Operator).check(Owned),
    post("/shoal/stack-locks/{stack}", "stack", "lock", Operator).check(InStack).unaudited(),
    post("/services/create", "service", "create", Deployer).check(Create),
    delete("/services/{id}", "service", "remove", Deployer).check(Owned),
    // A move chooses the host of a service that may have access to it, and deletes volumes.
    post("/shoal/services/{id}/move", "service", "move", Admin),
    delete("/shoal/services/{id}/move", "service", "cancel-move", Admin),

    get("/tasks", "task", "list", Discovery).reply(List),
    get("/tasks/{id}", "task", "inspect", Discovery).check(Visible).reply(Document),
    get("/tasks/{id}/logs", "task", "logs", Viewer).check(Owned),

    get("/secrets", "secret", "list", Viewer).reply(List),
    get("/secrets/{id}", "secret", "inspect", Viewer).check(Visible).reply(Document),
    post("/secrets/create", "secret", "create", Deployer).check(Create),
    post("/secrets/{id}/update", "secret", "update", Deployer).check(Update),
    delete("/secrets/{id}", "secret", "remove", Deployer).check(Owned),

    get("/configs", "config", "list", Viewer).reply(List),
    get("/configs/{id}", "config", "inspect", Viewer).check(Visible).reply(Document).audited(),
    post("/configs/create", "config", "create", Deployer).check(Create),
    post("/configs/{id}/update", "config", "update", Deployer).check(Update),
    delete("/configs/{id}", "config", "remove", Deployer).check(Owned),

    get("/nodes", "node", "list", Discovery),
    get("/nodes/{id}", "node", "inspect", Discovery),
    post("/nodes/{id}/update", "node", "update", Admin),
    get("/shoal/nodes/{id}/bound-replicas", "node", "bound-replicas", Admin),
    post("/shoal/nodes/{id}/move-volumes", "node", "move-volumes", Admin),
    delete("/nodes/{id}", "node", "remove", Admin),

    // The response holds the join tokens.
    get("/swarm", "swarm", "inspect", Admin).audited(),
    get("/swarm/unlockkey", "swarm", "unlock-key", Admin).audited(),
    post("/swarm/init", "swarm", "init", Admin),
    post("/swarm/join", "swarm", "join", Admin),
    post("/swarm/leave", "swarm", "leave", Admin),
    post("/swarm/update", "swarm", "update", Admin),
    post("/swarm/join-token", "swarm", "join-token", Admin),
    post("/swarm/unlock", "swarm", "unlock", Admin),
    post("/shoal/swarm/backup", "swarm", "backup", Admin),
    post("/shoal/swarm/restore", "swarm", "restore", Admin),

    get("/plugins", "plugin", "list", Admin),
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

    get("/shoal/trust/policy", "trust", "inspect", Admin),
    call("PUT", "/shoal/trust/policy", "trust", "update", Admin),
    delete("/shoal/trust/policy", "trust", "remove", Admin),
    post("/shoal/trust/verify", "trust", "verify", Admin).unaudited(),

    get("/shoal/whoami", "user", "whoami", Discovery),
    get("/shoal/users", "user", "list", Admin),
    post("/shoal/users", "user", "add", Admin),
    post("/shoal/users/{name}/update", "user", "update", Admin),
    delete("/shoal/users/{name}", "user", "remove", Admin),
    get("/shoal/users/-/endpoint", "user", "endpoint", Admin),
    get("/shoal/audit", "audit", "read", Admin),

    get("/shoal/metrics/targets", "metrics", "targets", Discovery),
    get("/shoal/status", "metrics", "status", Viewer),
    get("/shoal/history", "metrics", "history", Viewer).reply(ListIn("Containers")),
    post("/shoal/ui/links", "dashboard", "link", Viewer),
    post("/shoal/ui/tunnel", "dashboard", "connect", Viewer).unaudited(),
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

    const fn check(self, check: Check) -> Self {
        Self { check, ..self }
    }

    const fn reply(self, reply: Reply) -> Self {
        Self { reply, ..self }
    }
}
