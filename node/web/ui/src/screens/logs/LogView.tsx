// The merged log of some services and containers, with its filters.
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { Button, Callout, Empty, Loading, Text } from "../../components/basics";
import { colour } from "../../components/Charts";
import { Filter, Select, Toggle } from "../../components/layout";
import { LINES_MAX } from "../../logs/buffer";
import type { Line } from "../../logs/parse";
import { Search } from "../../logs/search";
import { TARGETS_MAX, Tail, type Target } from "../../logs/tail";
import { count, shortId } from "../../model/format";
import { compareNames } from "../../model/text";
import { cluster, services, tasks } from "../../state/cluster";
import { param } from "../../state/router";
import { LogList, type Origin } from "./LogList";

const ERRORS_SHOWN = 2;

function describe({ source, nodeId }: Line, targets: Target[]): Omit<Origin, "colour"> | undefined {
  const { context, instances } = cluster.peek();
  const task = tasks.items.peek()?.get(source);
  const service = task && services.items.peek()?.get(task.ServiceID);
  if (task && service) {
    const node = context.nodeName(nodeId);
    return { name: `${service.Spec.Name}.${task.Slot || node}`, node };
  }
  const name = targets.find(({ id }) => id === source)?.name;
  return name
    ? { name, node: instances.find(({ containerId }) => containerId?.startsWith(source))?.node ?? "" }
    : undefined;
}

/** Names each line's task, and remembers the name after the task is gone. A replica keeps its colour. */
function useOrigins(targets: Target[]) {
  const { current: known } = useRef({ origins: new Map<string, Origin>(), colours: new Map<string, string>() });
  const originOf = (line: Line): Origin => {
    const cached = known.origins.get(line.source);
    if (cached) return cached;
    const found = describe(line, targets);
    if (!found)
      return { name: shortId(line.source), node: cluster.peek().context.nodeName(line.nodeId), colour: colour(7) };
    const origin = { ...found, colour: known.colours.get(found.name) ?? colour(known.colours.size) };
    known.colours.set(found.name, origin.colour);
    known.origins.set(line.source, origin);
    return origin;
  };
  const all = (key: "name" | "node") =>
    [...new Set(Array.from(known.origins.values(), (origin) => origin[key]))].sort(compareNames);
  return { originOf, all };
}

function download(name: string, text: string) {
  const url = URL.createObjectURL(new Blob([text], { type: "text/plain" }));
  Object.assign(document.createElement("a"), { href: url, download: `${name}.log` }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}

export function LogView({ name, targets }: { name: string; targets: Target[] }) {
  const tail = useMemo(() => new Tail(), []);
  useEffect(() => () => tail.close(), []);
  useEffect(() => tail.follow(targets.slice(0, TARGETS_MAX)), [targets.map(({ id, live }) => id + live).join()]);

  // While paused, the view keeps the lines that it had, however many arrive.
  const [frozen, setFrozen] = useState<readonly Line[]>();
  const held = frozen ?? tail.lines.value;
  const pause = () => setFrozen(tail.lines.peek());

  const [query, regex, task, node] = [param("q"), param("regex"), param("task"), param("node")];
  const search = useMemo(() => new Search(query, !!regex), [query, regex]);
  useEffect(() => void search.scan(held), [search, held]);
  useEffect(() => () => void search.scan([]), [search]);

  const { originOf, all } = useOrigins(targets);
  const lines = useMemo(() => {
    const { active } = search;
    return held.filter((line) => {
      const origin = originOf(line);
      return (!task || origin.name === task) && (!node || origin.node === node) && (!active || search.marks(line));
    });
  }, [held, search, search.progress.value, search.error.value, task, node]);

  async function loadEarlier() {
    pause();
    await tail.loadEarlier();
    pause();
  }
  const save = () =>
    download(
      name,
      lines.map((line) => `${line.stamp} ${originOf(line).name} ${originOf(line).node} ${line.text}\n`).join(""),
    );

  const errors = [...tail.errors.value];
  const earlier = tail.earlier.value;
  return (
    <div class="card log-card">
      <div class="toolbar">
        <Filter label="Search the log" />
        <Toggle name="regex">Regex</Toggle>
        <Select name="task" label="Task" all="All tasks" options={all("name")} />
        <Select name="node" label="Node" all="All nodes" options={all("node")} />
        <span class="spacer" />
        <Button
          icon={frozen ? "play" : "pause"}
          kind={frozen ? "primary" : undefined}
          onClick={frozen ? () => setFrozen(undefined) : pause}
        >
          {frozen ? "Follow" : "Pause"}
        </Button>
        <Button icon="download" disabled={lines.length === 0} onClick={save}>
          <span class="wide-label">Download</span>
        </Button>
      </div>
      {search.error.value && <Callout tone="bad" title={<Text>{search.error.value}</Text>} />}
      {targets.length > TARGETS_MAX && (
        <Callout tone="warn" title={`Only the first ${TARGETS_MAX} of ${targets.length} services are shown.`} />
      )}
      {errors.slice(0, ERRORS_SHOWN).map(([target, message]) => (
        <Callout key={target} tone="warn" title={<Text>{`${target}:`}</Text>}>
          <Text>{message}</Text>
        </Callout>
      ))}
      <LogList lines={lines} search={search} originOf={originOf} following={!frozen} pause={pause}>
        {held.length > 0 && (
          <div class="more">
            <Button kind="quiet" icon="up" disabled={earlier !== "available"} onClick={loadEarlier}>
              {
                {
                  available: "Load earlier lines",
                  loading: "Loading…",
                  none: held.length < LINES_MAX ? "Start of the log" : "No more lines fit",
                }[earlier]
              }
            </Button>
          </div>
        )}
        {lines.length === 0 &&
          (tail.opened.value ? (
            <Empty icon="logs" title={held.length > 0 ? "No line matches" : "No lines yet"} />
          ) : (
            <Loading />
          ))}
      </LogList>
      <p class="footnote log-count">
        <span>
          {lines.length === held.length
            ? count(held.length, "line")
            : `${lines.length.toLocaleString("en")} of ${count(held.length, "line")}`}
        </span>
        <span>
          {!frozen ? "Following" : frozen.at(-1) === tail.lines.value.at(-1) ? "Paused" : "Paused; there are new lines"}
        </span>
        {errors.length > ERRORS_SHOWN && <span>{errors.length - ERRORS_SHOWN} more logs are incomplete</span>}
      </p>
    </div>
  );
}
