// A row for each replica. It opens to the replica's tasks, with their exit codes and last lines.
import { useState } from "preact/hooks";
import type { Task } from "../../api/types";
import { Ago, Empty, Link, Status, Text, usePaged } from "../../components/basics";
import { ImageName, NodeLink } from "../../components/cells";
import { Icon } from "../../components/Icon";
import { Card, Loaded } from "../../components/layout";
import { type Line, LogParser } from "../../logs/parse";
import { capitalize, count, shortId } from "../../model/format";
import { isTrouble } from "../../model/health";
import { to } from "../../model/routes";
import {
  changedAt,
  containerOf,
  hasEnded,
  hasFailed,
  imageName,
  isCurrent,
  type ServiceView,
  type Slot,
  taskHealth,
} from "../../model/services";
import { visible } from "../../model/text";
import { cluster } from "../../state/cluster";
import { useQuery } from "../../state/query";
import { Styled } from "../logs/LogLine";

const LAST_LINES = 6;

async function parseLog(response: Response): Promise<Line[]> {
  const messages: string[] = [];
  const parser = new LogParser("", false, (message) => messages.push(message));
  const lines = [...parser.push(new Uint8Array(await response.arrayBuffer())), ...parser.finish()];
  if (lines.length === 0 && messages.length > 0) throw new Error(messages.join("; "));
  return lines;
}

function LastLines({ task }: { task: Task }) {
  const query = useQuery(`/tasks/${task.ID}/logs?stdout=1&stderr=1&timestamps=1&tail=${LAST_LINES}`, {
    parse: parseLog,
  });
  return (
    <Loaded query={query} what="the last lines">
      {(lines) => (
        <div class="output">
          {lines.map(({ id, raw }) => (
            <div key={id}>
              <Styled raw={raw.slice(0, 500)} />
            </div>
          ))}
          {lines.length === 0 && <span class="muted">No output.</span>}
        </div>
      )}
    </Loaded>
  );
}

function Tasks({ view, slot }: { view: ServiceView; slot: Slot }) {
  const { context } = cluster.value;
  const withLog = slot.tasks.filter(containerOf);
  const [chosen, choose] = useState<string>();
  const shown = withLog.find(({ ID }) => ID === chosen) ?? withLog.find(hasFailed) ?? withLog[0];
  return (
    <ol class="tasks">
      {slot.tasks.slice(0, 20).map((task) => {
        const health = taskHealth(task);
        const container = containerOf(task);
        const exit = hasEnded(task) && container ? `exit code ${task.Status.ContainerStatus?.ExitCode ?? 0}` : "";
        return (
          <li key={task.ID}>
            <div class="task">
              <Status health={health} />
              <Text class="muted">
                {[exit, health.reason, context.nodeName(task.NodeID)].filter(Boolean).join(" · ")}
              </Text>
              {container && (
                <span class="task-links">
                  {task !== shown && (
                    <button type="button" class="link" onClick={() => choose(task.ID)}>
                      Last lines
                    </button>
                  )}
                  <a href={to.logs({ service: view.name, task: slot.name })}>Logs</a>
                  <a class="mono" href={to.container(container)}>
                    {shortId(container)}
                  </a>
                </span>
              )}
              <Ago time={changedAt(task)} />
            </div>
            {task === shown && <LastLines key={task.Status.State} task={task} />}
          </li>
        );
      })}
    </ol>
  );
}

function SlotRow({ view, slot, startsOpen }: { view: ServiceView; slot: Slot; startsOpen: boolean }) {
  const [toggled, setToggled] = useState<boolean>();
  const open = toggled ?? startsOpen;
  const { name, task, tasks, health, status } = slot;
  const container = containerOf(task);
  return (
    <li>
      <div class="slot">
        <button
          type="button"
          class="button quiet expander"
          data-row
          aria-expanded={open}
          aria-label={visible(`Tasks of ${name}`)}
          onClick={() => setToggled(!open)}
        >
          <Icon name="next" />
        </button>
        <span class="strong">
          {container ? <Link href={to.container(container)}>{name}</Link> : <Text>{name}</Text>}
        </span>
        <Status health={health} />
        <span class="md">
          <NodeLink name={cluster.value.context.nodeName(task.NodeID)} />
        </span>
        <span class="md slot-image">
          <ImageName image={imageName(view.service, task.Spec)} />
          {!isCurrent(view, task) && <span class="tag">old</span>}
        </span>
        <span class="md muted right">{tasks.length > 1 && `${count(tasks.length - 1, "earlier task")}`}</span>
        <span class="md right">
          <Ago time={changedAt(task)} />
        </span>
      </div>
      {status && (
        <p class="footnote">
          <Text>{capitalize(status.Reason)}</Text>
          {status.Remedy && <Text class="mono">{`Try: ${status.Remedy}`}</Text>}
        </p>
      )}
      {open && <Tasks view={view} slot={slot} />}
    </li>
  );
}

export function Slots({ view }: { view: ServiceView }) {
  const troubled = view.slots.filter(({ health }) => isTrouble(health));
  const [shown, more] = usePaged([...troubled, ...view.slots.filter(({ health }) => !isTrouble(health))], 25);
  const firstFailed = isTrouble(view.health) && shown.find(({ tasks }) => tasks.some(hasFailed));
  return (
    <Card title="Replicas">
      {shown.length === 0 && <Empty title="No replicas" />}
      <ul class="rows">
        {shown.map((slot) => (
          <SlotRow key={slot.name} view={view} slot={slot} startsOpen={slot === firstFailed} />
        ))}
      </ul>
      {more}
    </Card>
  );
}
