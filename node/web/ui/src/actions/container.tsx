// What a user can do to a container.
import { request } from "../api/http";
import { type Action, Confirm } from "../components/Dialog";
import { href, to } from "../model/routes";
import { shoal } from "../model/text";
import { inSwarm } from "../state/cluster";
import { openDialog } from "../state/overlays";
import { navigate, route } from "../state/router";
import { can } from "../state/session";

export interface ContainerRef {
  id: string;
  name: string;
  node: string;
  running: boolean;
  isTask: boolean;
}

/** The name by which the CLI finds the container through any node. */
export const cliName = ({ id, name, node, isTask }: ContainerRef) =>
  isTask ? id.slice(0, 12) : inSwarm.value && node ? `${node}/${name}` : name;

const VERBS = {
  start: {
    label: "Start",
    icon: "play",
    done: "Started",
    effect: "Its command runs again, with the files that it left.",
  },
  stop: {
    label: "Stop",
    icon: "stop",
    done: "Stopped",
    effect: "It gets its stop signal, and is killed if it does not exit in time.",
  },
  restart: { label: "Restart", icon: "restart", done: "Restarted", effect: "It is stopped and started again." },
} as const;

function lifecycle(container: ContainerRef, verb: keyof typeof VERBS): Action {
  const { label, icon, done, effect } = VERBS[verb];
  const open = () =>
    openDialog(
      <Confirm
        verb={label}
        what={`${verb} ${container.name}`}
        done={`${done} ${container.name}.`}
        command={shoal(verb, cliName(container))}
        run={() => request("POST", `/containers/${container.id}/${verb}`)}
      >
        <p>
          {effect} {container.isTask && "Its service then replaces the task, as its restart policy says."}
        </p>
      </Confirm>,
    );
  return { label, icon, open };
}

function Remove({ container }: { container: ContainerRef }) {
  const { id, name, running } = container;
  async function run() {
    await request("DELETE", `/containers/${id}?force=${running}`);
    const [section, shown] = route.value.path;
    if (section === "containers" && shown && id.startsWith(shown)) navigate(href(["containers"]));
  }
  return (
    <Confirm
      verb="Remove"
      what={`remove ${name}`}
      done={`Removed ${name}.`}
      command={shoal("rm", ...(running ? ["--force"] : []), cliName(container))}
      danger
      run={run}
    >
      <p>{running && "It is running, and is killed first. "}Its own files and its log are deleted. Its volumes stay.</p>
    </Confirm>
  );
}

/** A task's container belongs to its service, so it is only stopped. */
export function containerActions(container: ContainerRef): Action[] {
  const { id, running, isTask } = container;
  const actions: Action[] = [];
  if (running && can("exec"))
    actions.push({ label: "Terminal", icon: "terminal", open: () => navigate(to.terminal(id)) });
  if (can("operate")) {
    if (!isTask) actions.push(lifecycle(container, running ? "restart" : "start"));
    if (running) actions.push(lifecycle(container, "stop"));
  }
  if (!isTask && can("deploy")) {
    actions.push({ label: "Remove", icon: "remove", open: () => openDialog(<Remove container={container} />) });
  }
  return actions;
}
