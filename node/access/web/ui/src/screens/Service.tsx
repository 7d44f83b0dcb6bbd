// One service: its update, replicas, placement, usage and last change.
import { useEffect, useState } from "preact/hooks";
import { serviceActions } from "../actions/service";
import type { Explanation, NodeVerdict, ResolvedImage } from "../api/types";
import { Ago, Facts, LinkButton, Status, Text, usePaged } from "../components/basics";
import { Charts } from "../components/Charts";
import { Copies } from "../components/Copies";
import { NodeLink, Ports } from "../components/cells";
import { ActionButtons } from "../components/Dialog";
import { LabelCard, Problems } from "../components/details";
import { Card, Loaded, NotFound, Page } from "../components/layout";
import { type Column, Table } from "../components/Table";
import { Urls } from "../components/Urls";
import { bytes, capitalize, count, cpus, shortId } from "../model/format";
import { to } from "../model/routes";
import { buildService, deployTimes, isRollingOut, type ServiceView } from "../model/services";
import { cluster } from "../state/cluster";
import { type Query, useHistory, useQuery } from "../state/query";
import { stackCrumbs } from "./Stacks";
import { Orchestration } from "./service/Orchestration";
import { Rollout } from "./service/Rollout";
import { Slots } from "./service/Slots";
import { SpecDiff } from "./service/SpecDiff";

const VERDICT_COLUMNS: Column<NodeVerdict>[] = [
  { title: "Node", cell: ({ Name }) => <NodeLink name={Name} /> },
  { title: "Tasks", class: "right md", cell: ({ Tasks }) => Tasks },
  { title: "Free CPUs", class: "right md", cell: (node) => Number((node.UnreservedNanoCPUs / 1e9).toFixed(2)) },
  { title: "Free memory", class: "right md", cell: (node) => bytes(node.UnreservedMemoryBytes) },
  {
    title: "One more fits",
    width: "50%",
    class: "apart",
    cell: ({ Reasons }) =>
      Reasons?.length ? (
        <>
          <Status health={{ tone: "warn", label: "No" }} /> <Text class="muted">{`(${Reasons.join("; ")})`}</Text>
        </>
      ) : (
        <Status health={{ tone: "ok", label: "Yes" }} />
      ),
  },
];

function Placement({ query }: { query: Query<Explanation> }) {
  const [rows, more] = usePaged(query.data?.Nodes ?? [], 10);
  return (
    <Card title="Placement" note="free is what no task has reserved">
      <Loaded query={query} what="the placement">
        {({ Notes }) => (
          <>
            <Table label="Placement" columns={VERDICT_COLUMNS} rows={rows} />
            {more}
            {Notes?.map((note) => (
              <p key={note} class="footnote">
                <Text>{capitalize(note)}</Text>
              </p>
            ))}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function describeOrigin({ Image = "", Origin, Node, Detail }: ResolvedImage): string {
  const origins: Record<string, string> = {
    spec: "from the spec",
    registry: "from the registry",
    node: `from node ${Node}`,
    cache: `cached on node ${Node}`,
  };
  return [shortId(Image), origins[Origin] ?? Origin, Detail && `(${Detail})`].filter(Boolean).join(" ");
}

function Details({ view: { service }, found }: { view: ServiceView; found?: Explanation }) {
  const { Resources, Placement, ContainerSpec } = service.Spec.TaskTemplate;
  const amounts = ({ NanoCPUs = 0, MemoryBytes = 0 } = {}) =>
    [NanoCPUs && cpus(NanoCPUs / 1e9), MemoryBytes && bytes(MemoryBytes)].filter(Boolean).join(", ");
  const mono = (lines: string[] = []) => lines.length > 0 && <Text class="mono lines">{lines.join("\n")}</Text>;
  return (
    <Card title="Details" actions={<a href={to.inspect("service", service.Spec.Name)}>Inspect</a>}>
      <Facts
        facts={[
          ["Image", mono(ContainerSpec && [ContainerSpec.Image])],
          ["Resolved to", found?.ResolvedImage?.map(describeOrigin).join(", ")],
          ["Limits", amounts(Resources?.Limits) || "none"],
          ["Reservations", amounts(Resources?.Reservations)],
          ["Constraints", mono(Placement?.Constraints)],
          ["Mounts", mono(ContainerSpec?.Mounts?.map(({ Source, Type, Target }) => `${Source || Type} → ${Target}`))],
          ["Secrets", mono(ContainerSpec?.Secrets?.map(({ SecretName }) => SecretName))],
          ["Configs", mono(ContainerSpec?.Configs?.map(({ ConfigName }) => ConfigName))],
          ["Last update", service.UpdateStatus?.Message],
          [
            "Rebalance",
            found?.Rebalance && <Text key="">{`${found.Rebalance.Message} (${found.Rebalance.Moved} moved)`}</Text>,
          ],
          ["Created", <Ago key="" time={Date.parse(service.CreatedAt)} />],
          ["ID", mono([service.ID])],
        ]}
      />
    </Card>
  );
}

function ServicePage({ view }: { view: ServiceView }) {
  const { id, name, health, service } = view;
  const [everyMs, setEveryMs] = useState<number>();
  const explanation = useQuery<Explanation>(`/services/${id}/explain`, {
    on: ({ Type, Actor }) => Type === "node" || Actor.ID === id || Actor.Attributes?.["service.id"] === id,
    everyMs,
  });
  // No event of this service reports copied bytes, a skipped run, a backup, a certificate, a recovery or the state of a dependency.
  const { Held, Moves, Rebalance, Schedule, Backups, Standbys, Routes, Replicas } = explanation.data ?? {};
  const isChanging =
    Held || Rebalance?.State === "running" || Moves?.some(({ Phase }) => Phase !== "done" && Phase !== "failed");
  const interval = isChanging
    ? 1000
    : Schedule || Backups?.length || Standbys?.length || Routes?.length || Replicas?.some(({ Reason }) => Reason)
      ? 10_000
      : undefined;
  useEffect(() => setEveryMs(interval), [interval]);
  const history = useHistory(
    { service: id, points: view.desired > 100 ? 60 : 360 },
    view.desired > 100 ? 30_000 : 10_000,
  );
  const judged = buildService(service, view.tasks, cluster.value.context, explanation.data ?? view.explanation);
  const limits = service.Spec.TaskTemplate.Resources?.Limits;
  const isWaiting =
    judged.slots.some(({ status }) => status?.Code === "pending" || status?.Code === "data-missing") ||
    (view.mode === "global" && view.desired === 0 && !service.Stopped);

  const subtitle = (
    <>
      <span>
        {view.running} of {count(view.desired, view.mode === "job" ? "task" : "replica")}{" "}
        {view.mode === "job" ? "completed" : "running"}
        {view.mode === "global" && ", one per node"}
      </span>
      <Text class="mono">{view.image}</Text>
      <Ports workload={view} />
    </>
  );
  const actions = (
    <>
      <LinkButton href={to.logs({ service: name })} icon="logs">
        Logs
      </LinkButton>
      <ActionButtons actions={serviceActions(view)} />
    </>
  );
  return (
    <Page title={name} crumbs={stackCrumbs(view.stack)} health={health} subtitle={subtitle} actions={actions}>
      <Problems of={id} />
      {explanation.data && <Orchestration view={view} found={explanation.data} />}
      {isRollingOut(view) && !explanation.data?.Held && <Rollout view={judged} />}
      {isWaiting && <Placement query={explanation} />}
      <Slots view={judged} />
      <Urls routes={Routes} />
      <Copies backups={Backups} standbys={Standbys} />
      <Charts
        query={history}
        lineOf={({ Slot, Node }) => (Slot ? `#${Slot}` : Node)}
        cpuLimit={(limits?.NanoCPUs ?? 0) / 1e9}
        memoryLimit={limits?.MemoryBytes}
        marks={deployTimes(view)}
      />
      <div class="columns even">
        <Details view={view} found={explanation.data} />
        <Card title="Last change" actions={<a href={to.activity(name)}>Activity</a>}>
          {service.PreviousSpec ? (
            <SpecDiff before={service.PreviousSpec} after={service.Spec} titles={["Before", "Now"]} />
          ) : (
            <p class="footnote">There is no previous version.</p>
          )}
        </Card>
      </div>
      <div class="columns even">
        <LabelCard title="Labels" labels={service.Spec.Labels} />
        <LabelCard title="Container labels" labels={service.Spec.TaskTemplate.ContainerSpec?.Labels} />
      </div>
      {!isWaiting && <Placement query={explanation} />}
    </Page>
  );
}

export function ServiceScreen({ name }: { name: string }) {
  const view = cluster.value.services.find((service) => service.name === name || service.id === name);
  return view ? (
    <ServicePage key={view.id} view={view} />
  ) : (
    <NotFound kind="service" name={name} crumbs={stackCrumbs()} />
  );
}
