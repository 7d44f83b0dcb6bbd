// Starts, stops, restarts and removes one service or container, several of them, or a whole stack.
import { useRef } from "preact/hooks";
import { remove } from "../api/http";
import { stackPath } from "../api/rollback";
import { Callout, Text } from "../components/basics";
import { type Action, Confirm } from "../components/Dialog";
import type { IconName } from "../components/Icon";
import type { StackView } from "../model/cluster";
import { capitalize, count, nameList } from "../model/format";
import { groupBy } from "../model/health";
import { href, to } from "../model/routes";
import { applies, type ContainerRef, isOneOff, isUp, type Subject, subjectOf, type Verb } from "../model/subjects";
import { shoal } from "../model/text";
import { inSwarm, quorumLost } from "../state/cluster";
import { openDialog } from "../state/overlays";
import { navigate, route } from "../state/router";
import { can } from "../state/session";
import { applyToAll, removeStackResources } from "./apply";

const NAMES_SHOWN = 30;

/** Each verb's effect on a container and on a service. */
const VERBS: Record<Verb, { icon: IconName; done: string; container: string; service?: string }> = {
  start: {
    icon: "play",
    done: "Started",
    container: "A container runs its command again, with the files that it left.",
    service: "A service gets the replicas back that it had.",
  },
  unpause: { icon: "play", done: "Unpaused", container: "The processes continue where they were paused." },
  restart: {
    icon: "restart",
    done: "Restarted",
    container: "A container is stopped and started again.",
    service: "A service replaces its replicas as in an update, with the same image.",
  },
  pause: { icon: "pause", done: "Paused", container: "The processes are frozen, and keep their memory." },
  stop: {
    icon: "stop",
    done: "Stopped",
    container: "A container gets its stop signal, and is killed if it does not exit in time.",
    service: "A service stops all replicas, and keeps its settings for the next start.",
  },
  remove: {
    icon: "remove",
    done: "Removed",
    container: "A container is stopped, and its own files and its log are deleted. Volumes and networks stay.",
    service: "A service is deleted with its replicas and their logs. Volumes stay.",
  },
};

/** The name by which the CLI finds the container through any node. */
export const cliName = ({ id, name, node, isTask }: ContainerRef) =>
  isTask ? id.slice(0, 12) : inSwarm.value && node ? `${node}/${name}` : name;

interface Props {
  verb: Verb;
  subjects: Subject[];
  skipped: Subject[];
  /** Set if the subjects are a whole stack or project. */
  stack?: string;
  /** The screen that is left for its list after a removal. */
  screen?: string;
}

function Lifecycle({ verb, subjects, skipped, stack, screen }: Props) {
  // Another attempt repeats only what has failed.
  const { current: done } = useRef(new Set<string>());
  const services = subjects.filter((subject) => subject.kind === "service");
  const containers = subjects.filter((subject) => subject.kind === "container");
  const names = (of: Subject[]) => of.map(({ name }) => name);
  const counts = nameList(
    Array.from(
      groupBy(subjects, ({ kind }) => kind),
      ([kind, same]) => count(same.length, kind),
    ),
  );
  const object = stack ?? (subjects.length === 1 ? subjects[0]?.name : counts);
  const removes = verb === "remove";
  const removesStack = removes && services.length > 0 && stack;
  const word = removes ? "rm" : verb;
  const commands = [
    services.length > 0 && (stack ? shoal("stack", word, stack) : shoal("service", word, ...names(services))),
    removes && containers.some(isUp) && shoal("stop", ...containers.filter(isUp).map(cliName)),
    containers.length > 0 && shoal(word, ...containers.map(cliName)),
  ];

  async function run() {
    // This also ends a deploy that the leader is applying, which would create the services again.
    if (removesStack) await remove(stackPath(removesStack, "revisions"));
    await applyToAll(subjects, verb, done);
    const warnings = removesStack ? await removeStackResources(removesStack) : [];
    const { path } = route.value;
    if (removes && href(path.slice(0, 2)) === screen) navigate(href(path.slice(0, 1)));
    return warnings;
  }

  return (
    <Confirm
      verb={capitalize(verb)}
      what={`${verb} ${object}`}
      done={`${VERBS[verb].done} ${object}.`}
      command={commands.filter(Boolean).join(" && ")}
      danger={removes}
      run={run}
    >
      {(stack || subjects.length > 1) && (
        <p>
          <strong>{counts}:</strong> <Text>{nameList(names(subjects), NAMES_SHOWN)}</Text>
        </p>
      )}
      {services.length > 0 && <p>{VERBS[verb].service}</p>}
      {(verb === "stop" || verb === "restart") &&
        services.some(({ service }) => service.Spec.Labels?.["shoal.compose"] !== "true") && (
          <Callout tone="warn" title="Anonymous volumes, if any, start empty.">
            Their data stays in the stopped containers. A service with the label shoal.compose=true continues with it.
          </Callout>
        )}
      {containers.length > 0 && (
        <p>
          {VERBS[verb].container}{" "}
          {verb === "stop" &&
            containers.some(({ isTask }) => isTask) &&
            "A service then replaces its task, as its restart policy says."}
        </p>
      )}
      {removesStack && (
        <Callout tone="warn" title="The stack's secrets, configs, networks and history are deleted too." />
      )}
      {skipped.length > 0 && (
        <p class="muted">
          <Text>{`Does not apply to ${nameList(names(skipped), NAMES_SHOWN)}.`}</Text>
        </p>
      )}
    </Confirm>
  );
}

/** Offers each verb that the role allows and that applies to at least one of `all`. */
export function groupActions(all: Subject[], scope: Pick<Props, "stack" | "screen"> = {}): Action[] {
  return (Object.keys(VERBS) as Verb[]).flatMap((verb) => {
    if (!can(verb === "remove" ? "deploy" : "operate") || (scope.stack && verb === "pause")) return [];
    const skipsOneOffs = (scope.stack || all.length > 1) && (verb === "start" || verb === "restart");
    const isIncluded = (subject: Subject) => applies(verb, subject) && !(skipsOneOffs && isOneOff(subject));
    const open = () =>
      openDialog(
        <Lifecycle
          verb={verb}
          subjects={all.filter(isIncluded)}
          skipped={all.filter((one) => !isIncluded(one))}
          {...scope}
        />,
      );
    return all.some(isIncluded) ? { label: capitalize(verb), icon: VERBS[verb].icon, open } : [];
  });
}

export const stackActions = ({ name, type, workloads }: StackView) =>
  type === "Stack" && quorumLost.value
    ? []
    : groupActions(workloads.map(subjectOf), { stack: name, screen: to.stack(name) });
