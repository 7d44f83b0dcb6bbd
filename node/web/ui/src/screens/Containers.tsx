// Every node's containers in one list: the replicas of services, and all others.
import { useMemo } from "preact/hooks";
import type { History } from "../api/types";
import { Empty, Link, Loading, Status, Text } from "../components/basics";
import { instanceLink, NodeLink, Trend } from "../components/cells";
import { Filter, Page, Select, Toggle } from "../components/layout";
import { type Column, LongTable } from "../components/Table";
import type { Instance } from "../model/cluster";
import { shortImage } from "../model/format";
import { isTrouble } from "../model/health";
import { type Usage, usageBy } from "../model/history";
import { matcher } from "../model/text";
import { cluster, inSwarm, settled } from "../state/cluster";
import { useRecentHistory } from "../state/query";
import { param } from "../state/router";

const imageOf = ({ task, workload }: Instance) => shortImage(task?.Spec.ContainerSpec?.Image ?? workload.image);

function columnsWith(usage: Map<string, Usage>, showNode?: boolean): Column<Instance>[] {
  const usageOf = ({ containerId = "" }: Instance) => usage.get(containerId);
  const node: Column<Instance> = {
    title: "Node",
    width: "140px",
    class: "md",
    cell: (row) => <NodeLink name={row.node} />,
  };
  return [
    {
      title: "Name",
      cell: (row) => (
        <Link href={instanceLink(row)} row>
          {row.name}
        </Link>
      ),
    },
    { title: "Status", width: "150px", cell: ({ health }) => <Status health={health} /> },
    ...(showNode ? [node] : []),
    { title: "Image", class: "md", cell: (row) => <Text class="mono muted">{imageOf(row)}</Text> },
    {
      title: "CPU",
      width: "130px",
      class: "lg right",
      cell: (row) => <Trend metric="cpu" samples={usageOf(row)?.cpu} />,
    },
    {
      title: "Memory",
      width: "156px",
      class: "lg right",
      cell: (row) => <Trend metric="memory" samples={usageOf(row)?.memory} />,
    },
  ];
}

interface Props {
  instances: Instance[];
  history?: History;
  showNode?: boolean;
}

export function InstanceTable({ instances, history, showNode }: Props) {
  const columns = useMemo(
    () =>
      columnsWith(
        usageBy(history, ({ ID }) => ID),
        showNode,
      ),
    [history, showNode],
  );
  const rows = [
    ...instances.filter(({ health }) => isTrouble(health)),
    ...instances.filter(({ health }) => !isTrouble(health)),
  ];
  return <LongTable label="Containers" columns={columns} rows={rows} keyOf={({ key }) => key} />;
}

export function Containers() {
  const { instances, nodes } = cluster.value;
  const history = useRecentHistory();
  const [matches, node, onlyTrouble] = [matcher(param("q")), param("node"), param("trouble")];
  const found = instances.filter(
    (one) =>
      (!node || one.node === node) &&
      (!onlyTrouble || isTrouble(one.health)) &&
      matches(
        `${one.name} ${one.node} ${one.workload.image} ${one.health.label} ${one.containerId?.slice(0, 12) ?? ""}`,
      ),
  );
  const filters = (
    <>
      <Filter label="Filter by name, image or status" />
      {inSwarm.value && <Select name="node" label="Node" all="All nodes" options={nodes.map(({ name }) => name)} />}
      <Toggle name="trouble">Only trouble</Toggle>
    </>
  );
  return (
    <Page title="Containers" actions={filters}>
      <div class="card">
        {!settled.value ? (
          <Loading rows={8} />
        ) : found.length > 0 ? (
          <InstanceTable instances={found} history={history.data} showNode={inSwarm.value} />
        ) : (
          <Empty icon="container" title={instances.length > 0 ? "Nothing matches" : "No containers"} />
        )}
      </div>
    </Page>
  );
}
