// The first screen: the cluster's health in a sentence, what needs attention, and where everything runs.
import { useMemo } from "preact/hooks";
import type { History, Problem } from "../api/types";
import { Ago, Command, Empty, Loading, Sparkline, Status, Text, usePaged } from "../components/basics";
import { AllCopies } from "../components/Copies";
import { Replicas } from "../components/cells";
import { Icon, ToneIcon } from "../components/Icon";
import { Card, isUnavailable, useTitle } from "../components/layout";
import { AllUrls } from "../components/Urls";
import { problemLink, summarize } from "../model/attention";
import { linkTo } from "../model/cluster";
import { bytes, capitalize, count, cpuPercent, rate } from "../model/format";
import { type Health, healthOf, sum } from "../model/health";
import { latest, type Metric, span, total } from "../model/history";
import { href, to } from "../model/routes";
import type { ServiceView } from "../model/services";
import { cluster, inSwarm, isStale, quorumLost, settled } from "../state/cluster";
import { problemReport, problems } from "../state/problems";
import { useRecentHistory } from "../state/query";
import { NodeTiles } from "./Nodes";

const STACKS_SHOWN = 8;
const NODES_SHOWN = 12;
const UNCHECKED_SHOWN = 3;

const isKnown = () => settled.value && problemReport.value !== undefined;
const isIncomplete = () => isStale.value || isUnavailable() || !!problemReport.value?.Unchecked.length;

function headline(): Health {
  if (quorumLost.value) return { tone: "bad", label: "The cluster has no leader." };
  if (isStale.value) return { tone: "warn", label: "The current state is unknown." };
  if (!isKnown()) return { tone: "busy", label: "Loading…" };
  if (problems.value.length === 0 && isIncomplete()) return { tone: "warn", label: "Part of the state is unknown." };
  return summarize(cluster.value, problems.value);
}

/** What all containers together use. */
function Vitals({ history }: { history?: History }) {
  const vitals = useMemo(() => {
    const samples = (metric: Metric) => total(history?.Containers ?? [], metric, span(history));
    return [
      { title: "CPU", samples: samples("CPU"), format: cpuPercent, floor: 0.02 },
      { title: "Memory", samples: samples("Memory"), format: bytes, floor: 1 << 20 },
      { title: "Received", samples: samples("Rx"), format: rate, floor: 1024 },
    ];
  }, [history]);
  return (
    <dl class="vitals lg" title="Used by all containers together">
      {vitals.map(({ title, samples, format, floor }) => {
        const value = latest(samples);
        return (
          value !== undefined && (
            <div key={title}>
              <dt>{title}</dt>
              <dd>
                {format(value)}
                <Sparkline samples={samples} floor={floor} />
              </dd>
            </div>
          )
        );
      })}
    </dl>
  );
}

function Headline({ history }: { history?: History }) {
  const { stacks, nodes, services } = cluster.value;
  const { tone, label } = headline();
  const ready = nodes.filter(
    ({ node }) => node?.Status.State === "ready" && node.ManagerStatus?.Reachability !== "unreachable",
  );
  const facts = [
    inSwarm.value ? `${ready.length} of ${count(nodes.length, "node")} up` : "A single host",
    ...(inSwarm.value ? [count(services.length, "service")] : []),
    `${sum(stacks, (stack) => stack.running)} of ${count(
      sum(stacks, (stack) => stack.desired),
      "container",
    )} running`,
  ];
  return (
    <header class={`headline ${tone}`}>
      <ToneIcon tone={tone} />
      <div>
        <h1 aria-live="polite">{label}</h1>
        <p class="muted">
          {isStale.value
            ? "The state below may be out of date or incomplete."
            : settled.value
              ? facts.join(" · ")
              : "\u00a0"}
        </p>
      </div>
      {stacks.length > 0 && <Vitals history={history} />}
    </header>
  );
}

function ProblemRow({ problem }: { problem: Problem }) {
  const [health, link] = [healthOf(problem), problemLink(problem)];
  // Other problems have their hint on their object's screen.
  const reason = [problem.Reason, problem.Detail, !link && problem.Hint].filter(Boolean).join(" · ");
  return (
    <li>
      <a class={`problem ${health.tone}`} href={link} tabIndex={0} data-row>
        <ToneIcon tone={health.tone} />
        <span class="problem-title">
          <Text class="strong">{problem.Name}</Text> <span class="problem-label">{health.label}</span>
        </span>
        <Text class="problem-reason">{capitalize(reason)}</Text>
        <Ago time={health.since} />
        {link && <Icon name="next" />}
      </a>
    </li>
  );
}

function Attention() {
  const [shown, more] = usePaged(problems.value, 8);
  const isEmpty = cluster.value.stacks.length === 0;
  return (
    <Card title="Needs attention">
      {!isKnown() ? (
        <Loading />
      ) : shown.length > 0 ? (
        <ul class="rows">
          {shown.map((problem) => (
            <ProblemRow key={problem.ID} problem={problem} />
          ))}
        </ul>
      ) : isIncomplete() ? (
        <Empty icon="warn" title="Unknown until the cluster responds" />
      ) : isEmpty ? (
        <Empty icon="stack" title="Deploy something, and it appears here at once">
          <Command>{inSwarm.value ? "docker stack deploy -c compose.yaml NAME" : "docker compose up -d"}</Command>
        </Empty>
      ) : (
        <Empty icon="ok" title="Nothing needs attention">
          <p>Crash loops, waiting tasks, paused updates, lost nodes and full disks would be listed here.</p>
        </Empty>
      )}
      {more}
      {problemReport.value?.Unchecked.slice(0, UNCHECKED_SHOWN).map(({ Source, Reason }) => (
        <p key={Source} class="footnote">
          <Text>{`Not checked: ${Reason}`}</Text>
        </p>
      ))}
    </Card>
  );
}

function Changing({ services }: { services: ServiceView[] }) {
  const [shown, more] = usePaged(services, 5);
  return (
    <Card title="In progress">
      <ul class="rows">
        {shown.map((view) => {
          const done = view.explanation?.Rollout?.Running ?? view.running;
          return (
            <li key={view.id}>
              <a class="summary" href={linkTo(view)} data-row>
                <Text class="strong">{view.name}</Text>
                <Status health={view.health} />
                <Replicas running={view.mode === "job" ? view.running : done} desired={view.desired} />
              </a>
            </li>
          );
        })}
      </ul>
      {more}
    </Card>
  );
}

function StackList() {
  const { stacks } = cluster.value;
  return (
    <Card title="Stacks" actions={<a href={href(["stacks"])}>All stacks</a>}>
      <ul class="rows">
        {stacks.slice(0, STACKS_SHOWN).map((stack) => (
          <li key={stack.name}>
            <a class="summary" href={stack.name ? to.stack(stack.name) : href(["stacks"])} data-row>
              <Text class={stack.name ? "strong" : "muted"}>{stack.name || "No stack"}</Text>
              <Status health={stack.health} />
              <Replicas {...stack} />
            </a>
          </li>
        ))}
      </ul>
    </Card>
  );
}

export function Overview() {
  useTitle("Overview");
  const history = useRecentHistory().data;
  const { services, stacks, nodes } = cluster.value;
  const changing = services.filter(({ health }) => health.tone === "busy");
  return (
    <>
      <Headline history={history} />
      <div class="columns">
        <Attention />
        {stacks.length > 0 && (
          <div class="column">
            {changing.length > 0 && <Changing services={changing} />}
            <StackList />
            <AllUrls />
            <AllCopies />
          </div>
        )}
      </div>
      <section class="column" aria-label="Nodes">
        <header class="section-head">
          <h2>Nodes</h2>
          {nodes.length > NODES_SHOWN && <a href={href(["nodes"])}>All {nodes.length} nodes</a>}
        </header>
        {settled.value && <NodeTiles nodes={nodes.slice(0, NODES_SHOWN)} />}
      </section>
    </>
  );
}
