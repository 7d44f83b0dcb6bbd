// All nodes, as tiles with a square for each task.
import { useMemo } from "preact/hooks";
import type { History } from "../api/types";
import { Empty, Link, Loading, Meter, Status, Text, usePaged } from "../components/basics";
import { Squares } from "../components/cells";
import { Filter, Page } from "../components/layout";
import type { NodeView } from "../model/cluster";
import { bytes, count, cpus } from "../model/format";
import { latest, type Usage, usageBy } from "../model/history";
import { to } from "../model/routes";
import { matcher } from "../model/text";
import { cluster, settled } from "../state/cluster";
import { useRecentHistory } from "../state/query";
import { param } from "../state/router";

export function DiskMeter({ view: { status } }: { view: NodeView }) {
  return (
    <Meter
      label="Disk"
      value={status && status.DiskTotalBytes - status.DiskFreeBytes}
      max={status?.DiskTotalBytes ?? 0}
    >
      {bytes(status?.DiskFreeBytes ?? 0)} free
    </Meter>
  );
}

function Tile({ view, usage }: { view: NodeView; usage?: Usage }) {
  const [cpu, memory] = [latest(usage?.cpu), latest(usage?.memory)];
  const active = view.instances.filter(({ health }) => health.tone !== "idle");
  return (
    <li class={`tile ${view.health.tone}`}>
      <div class="tile-head">
        <h3>
          <Link href={to.node(view.name)} row>
            {view.name}
          </Link>
        </h3>
        <Status health={view.health} />
      </div>
      <p class="muted">
        <Text>{[view.role, view.address, count(active.length, "container")].filter(Boolean).join(" · ")}</Text>
      </p>
      <Squares instances={active} />
      <div class="meters">
        <Meter label="CPU" value={cpu} max={view.cpus}>
          {cpu?.toFixed(2)} <span class="muted">of {cpus(view.cpus)}</span>
        </Meter>
        <Meter label="Memory" value={memory} max={view.memory}>
          {bytes(memory ?? 0)} <span class="muted">of {bytes(view.memory)}</span>
        </Meter>
        <DiskMeter view={view} />
      </div>
    </li>
  );
}

export function NodeTiles({ nodes, history }: { nodes: NodeView[]; history?: History }) {
  const usage = useMemo(() => usageBy(history, ({ Node }) => Node), [history]);
  return (
    <ul class="tiles">
      {nodes.map((view) => (
        <Tile key={view.id} view={view} usage={view.health.tone === "bad" ? undefined : usage.get(view.name)} />
      ))}
    </ul>
  );
}

function searchText({ name, role, address, health, node }: NodeView): string {
  const labels = Object.entries(node?.Spec.Labels ?? {}).map((label) => label.join("="));
  return [name, role, address, health.label, ...labels].join(" ");
}

export function Nodes() {
  const history = useRecentHistory().data;
  const matches = matcher(param("q"));
  const found = cluster.value.nodes.filter((node) => matches(searchText(node)));
  const [shown, more] = usePaged(found, 48);
  return (
    <Page title="Nodes" actions={<Filter label="Filter by name, role or label" />}>
      <h2 class="hidden">{count(found.length, "node")}</h2>
      {!settled.value ? (
        <Loading />
      ) : found.length > 0 ? (
        <NodeTiles nodes={shown} history={history} />
      ) : (
        <Empty icon="search" title="No node matches" />
      )}
      {more}
    </Page>
  );
}
