// Stacks and Compose projects, with their services and containers.
import { useMemo } from "preact/hooks";
import { stackActions } from "../actions/lifecycle";
import type { History } from "../api/types";
import { Command, Empty, Link, LinkButton, Loading, Status } from "../components/basics";
import { Charts } from "../components/Charts";
import { ImageName, Ports, Replicas, Trend } from "../components/cells";
import { ActionButtons } from "../components/Dialog";
import { Icon } from "../components/Icon";
import { type Crumb, Filter, isUnavailable, NotFound, Page, Toggle } from "../components/layout";
import { SelectableTable } from "../components/Selection";
import type { Column } from "../components/Table";
import { linkTo, type StackView, type Workload } from "../model/cluster";
import { count } from "../model/format";
import { isTrouble } from "../model/health";
import { type Usage, usageBy } from "../model/history";
import { href, to } from "../model/routes";
import { subjectOf } from "../model/subjects";
import { matcher, visible } from "../model/text";
import { cluster, inSwarm, quorumLost, settled } from "../state/cluster";
import { useHistory, useRecentHistory } from "../state/query";
import { param } from "../state/router";
import { Revisions } from "./stack/Revisions";

type Row = StackView | Workload;

const isStack = (row: Row): row is StackView => "workloads" in row;

export const stackCrumbs = (stack = ""): Crumb[] => [
  ["Stacks", href(["stacks"])],
  ...(stack ? [[stack, to.stack(stack)] as Crumb] : []),
];

function Name({ row }: { row: Row }) {
  if (!isStack(row)) {
    return (
      <Link href={linkTo(row)} row>
        {row.name}
      </Link>
    );
  }
  if (!row.name) return <span class="muted">No stack</span>;
  return (
    <>
      <Link href={to.stack(row.name)} row>
        {row.name}
      </Link>
      {row.type !== "Stack" && <span class="tag md">Compose</span>}
    </>
  );
}

function LogsLink({ row }: { row: Row }) {
  if (!row.name) return null;
  const source = isStack(row)
    ? { stack: row.name }
    : row.kind === "service"
      ? { service: row.name }
      : { container: row.id };
  const label = visible(`Logs of ${row.name}`);
  return (
    <a class="button quiet" href={to.logs(source)} aria-label={label} title={label}>
      <Icon name="logs" />
    </a>
  );
}

function columnsWith(usage: Map<string, Usage>): Column<Row>[] {
  const ofWorkload = (cell: Column<Workload>["cell"]) => (row: Row) => !isStack(row) && cell(row);
  return [
    { title: "Name", cell: (row) => <Name row={row} /> },
    {
      title: "Status",
      width: "150px",
      cell: (row) => (!isStack(row) || isTrouble(row.health)) && <Status health={row.health} />,
    },
    {
      title: "Running",
      width: "76px",
      class: "right",
      cell: (row) => <Replicas running={row.running} desired={row.desired} />,
    },
    { title: "Image", class: "md apart", cell: ofWorkload(({ image }) => <ImageName image={image} />) },
    { title: "Ports", width: "132px", class: "md", cell: ofWorkload((row) => <Ports workload={row} limit={2} />) },
    {
      title: "CPU",
      width: "104px",
      class: "lg right",
      cell: ofWorkload(({ id }) => <Trend metric="cpu" samples={usage.get(id)?.cpu} />),
    },
    {
      title: "Memory",
      width: "130px",
      class: "lg right",
      cell: ofWorkload(({ id }) => <Trend metric="memory" samples={usage.get(id)?.memory} />),
    },
    { title: "Logs", width: "60px", class: "md right", cell: (row) => <LogsLink row={row} /> },
  ];
}

function Workloads({ stacks, history, grouped }: { stacks: StackView[]; history?: History; grouped?: boolean }) {
  const columns = useMemo(() => columnsWith(usageBy(history, ({ ServiceID, ID }) => ServiceID || ID)), [history]);
  const matches = matcher(param("q"));
  const onlyTrouble = !!param("trouble");
  const rows = stacks.flatMap((stack): Row[] => {
    const found = stack.workloads.filter(
      ({ name, image, health }) =>
        (!onlyTrouble || isTrouble(health)) && matches(`${stack.name} ${name} ${image} ${health.label}`),
    );
    return grouped && found.length > 0 ? [{ ...stack, workloads: found }, ...found] : found;
  });
  if (rows.length === 0) return <Empty icon="search" title="Nothing matches" />;
  return (
    <SelectableTable
      label="Services and containers"
      columns={columns}
      rows={rows}
      nameOf={({ name }) => name || "those of no stack"}
      subjectsOf={(row) => (isStack(row) ? row.workloads : [row]).map(subjectOf)}
      keyOf={(row) => (isStack(row) ? `stack/${row.name}` : row.id)}
      classOf={(row) => (isStack(row) ? "group" : grouped ? "member" : undefined)}
    />
  );
}

export function Stacks() {
  const { stacks } = cluster.value;
  const history = useRecentHistory();
  const filters = (
    <>
      <Filter label="Filter by name, image or status" />
      <Toggle name="trouble">Only trouble</Toggle>
    </>
  );
  return (
    <Page title="Stacks" actions={filters}>
      <div class="card">
        {!settled.value ? (
          <Loading rows={8} />
        ) : stacks.length > 0 ? (
          <Workloads stacks={stacks} history={history.data} grouped />
        ) : isUnavailable() ? (
          <Empty icon="warn" title="Stacks cannot be loaded now" />
        ) : (
          <Empty icon="stack" title="No stacks yet">
            <Command>{inSwarm.value ? "docker stack deploy -c compose.yaml NAME" : "docker compose up -d"}</Command>
          </Empty>
        )}
      </div>
    </Page>
  );
}

export function Stack({ name }: { name: string }) {
  const stack = cluster.value.stacks.find((one) => one.name === name);
  const history = useHistory({ stack: name, points: cluster.value.instances.length > 1000 ? 60 : 360 });
  if (!stack) return <NotFound kind="stack" name={name} crumbs={stackCrumbs()} />;
  const actions = (
    <>
      <Filter label="Filter by name, image or status" />
      <LinkButton href={to.logs({ stack: name })} icon="logs">
        Logs
      </LinkButton>
      <LinkButton href={to.activity(name)} icon="activity">
        Activity
      </LinkButton>
      <ActionButtons actions={stackActions(stack)} />
    </>
  );
  const subtitle = `${stack.type} · ${stack.running} of ${count(stack.desired, "container")} running`;
  return (
    <Page title={name} crumbs={stackCrumbs()} health={stack.health} subtitle={subtitle} actions={actions}>
      <div class="card">
        <Workloads stacks={[stack]} history={history.data} />
      </div>
      {stack.type === "Stack" && !quorumLost.value && <Revisions stack={name} />}
      <Charts query={history} />
    </Page>
  );
}
