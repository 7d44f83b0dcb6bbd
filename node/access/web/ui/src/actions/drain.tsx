// Drains a node after showing the daemon's plan, and on request moves its volumes first.
import { useState } from "preact/hooks";
import { get, request } from "../api/http";
import type { DrainedReplica, DrainPlan, ReplicaMove } from "../api/types";
import { Callout, Checkbox, Status, Text, usePaged } from "../components/basics";
import { Confirm } from "../components/Dialog";
import { Loaded } from "../components/layout";
import { type Column, Table } from "../components/Table";
import type { NodeView } from "../model/cluster";
import { count } from "../model/format";
import { compareTones, type Health } from "../model/health";
import { shoal } from "../model/text";
import { MOVE_COLUMNS } from "../screens/service/Orchestration";
import { sleep } from "../state/list";
import { useQuery } from "../state/query";

const POLL_MS = 1000;
/** A change of leader interrupts the reports, but not the moves. */
const CONTACT_TIMEOUT_MS = 60_000;

const OUTCOMES: Record<string, Health> = {
  moves: { tone: "ok", label: "Moves" },
  "moves-with-data": { tone: "ok", label: "Moves with its data" },
  "moves-without-data": { tone: "warn", label: "Moves without its data" },
  waits: { tone: "bad", label: "Waits" },
  stops: { tone: "idle", label: "Stops" },
};

const outcomeOf = ({ Outcome }: DrainedReplica): Health => OUTCOMES[Outcome] ?? { tone: "warn", label: Outcome };

const COLUMNS: Column<DrainedReplica>[] = [
  { title: "Replica", width: "32%", cell: ({ Name }) => <Text>{Name}</Text> },
  {
    title: "Outcome",
    cell: (replica) => (
      <>
        <Status health={outcomeOf(replica)} />{" "}
        <Text class="muted">
          {[replica.Target && `to ${replica.Target}`, replica.Reason && `(${replica.Reason})`]
            .filter(Boolean)
            .join(" ")}
        </Text>
      </>
    ),
  },
  { title: "Volumes", width: "22%", cell: ({ Volumes }) => <Text class="mono">{Volumes?.join(", ")}</Text> },
];

const isOver = ({ Phase }: ReplicaMove) => Phase === "done" || Phase === "failed";

async function follow(started: ReplicaMove[], show: (moves: ReplicaMove[]) => void): Promise<ReplicaMove[]> {
  let [moves, contact] = [started, Date.now()];
  for (;;) {
    show(moves);
    if (moves.every(isOver)) return moves;
    await sleep(POLL_MS);
    const current = await get<ReplicaMove[]>("/shoal/volume-records/moves").catch((error) => {
      if (Date.now() - contact > CONTACT_TIMEOUT_MS) throw error;
    });
    if (!current) continue;
    contact = Date.now();
    moves = moves.map((move) => {
      const found = isOver(move) ? move : current.find(({ ID }) => ID === move.ID);
      if (!found) throw new Error(`the move of ${move.Replica} is no longer listed; try again`);
      return found;
    });
  }
}

/** The node stays active, so that a replica can return after a failed move. It may thus get new ones meanwhile. */
async function moveVolumes(node: string, show: (moves: ReplicaMove[]) => void) {
  for (;;) {
    const started: ReplicaMove[] = await (await request("POST", `/shoal/nodes/${node}/move-volumes`)).json();
    if (started.length === 0) return;
    const failed = (await follow(started, show)).filter(({ Phase }) => Phase === "failed");
    if (failed.length > 0) throw new Error(failed.map((move) => `${move.Replica}: ${move.Error}`).join("\n"));
  }
}

export function DrainDialog({ view, drain }: { view: NodeView; drain(): Promise<void> }) {
  const [withData, setWithData] = useState(false);
  const [moves, setMoves] = useState<ReplicaMove[]>();
  const plan = useQuery<DrainPlan>(`/shoal/nodes/${view.id}/drain-plan?moveVolumes=${Number(withData)}`);
  const replicas = [...(plan.data?.Replicas ?? [])].sort((a, b) => compareTones(outcomeOf(a).tone, outcomeOf(b).tone));
  const [rows, more] = usePaged(replicas, 50);
  const losing = replicas.filter(({ Outcome }) => Outcome === "moves-without-data").length;
  const goingDown = replicas.filter(({ GoesDown }) => GoesDown).length;
  const flags = [...(withData ? ["--move-volumes"] : []), ...(goingDown > 0 ? ["--allow-downtime"] : [])];
  const refusal = withData && plan.data?.Refusal;
  const plain = view.instances.filter(({ task }) => !task).length;

  async function run() {
    try {
      if (withData) await moveVolumes(view.id, setMoves);
      await drain();
    } catch (error) {
      setMoves(undefined);
      plan.reload();
      throw error;
    }
  }

  return (
    <Confirm
      verb={withData ? "Move and drain" : "Drain"}
      what={`drain ${view.name}`}
      done={`Draining ${view.name}.`}
      command={shoal("node", "drain", ...flags, view.name)}
      danger
      disabled={!!refusal || !(plan.data || plan.error)}
      run={run}
    >
      <Checkbox checked={withData} disabled={!!moves} onChange={setWithData}>
        Move the volumes of services first
      </Checkbox>
      {refusal && (
        <Callout tone="bad" title="The volumes cannot move:">
          <Text>{refusal}</Text>
        </Callout>
      )}
      {goingDown > 0 && (
        <Callout tone="bad" title={`${count(goingDown, "replica")} would go down.`}>
          No other node can take what is marked "Waits".
        </Callout>
      )}
      {losing > 0 && (
        <Callout tone="warn" title={`${count(losing, "replica")} would start with empty volumes.`}>
          The data stays on this node{!withData && ", unless you move the volumes first"}.
        </Callout>
      )}
      {moves ? (
        <Table label="Moves" columns={MOVE_COLUMNS} rows={moves} />
      ) : (
        <Loaded query={plan} what="the preview">
          {() =>
            rows.length > 0 ? (
              <Table label="Effects of the drain" columns={COLUMNS} rows={rows} />
            ) : (
              <p>No task runs on this node.</p>
            )
          }
        </Loaded>
      )}
      {!moves && more}
      <p class="muted">
        {withData
          ? "Keep this tab open: it drains the node when all volumes have moved."
          : "The node gets no new tasks."}
        {plain > 0 && ` Containers outside of services (${plain}) stay.`}
      </p>
    </Confirm>
  );
}
