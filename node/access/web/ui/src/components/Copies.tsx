// The age of each backup and standby copy. The daemon's list of problems decides whether one is in trouble.
import type { BackupStatus, StandbyStatus } from "../api/types";
import { capitalize } from "../model/format";
import { type Health, healthOf, troubleFirst } from "../model/health";
import { to } from "../model/routes";
import { inSwarm, quorumLost, settled } from "../state/cluster";
import { problems } from "../state/problems";
import { useQuery } from "../state/query";
import { Ago, Link, Status, Text, usePaged } from "./basics";
import { Card } from "./layout";

const POLL_MS = 15_000;

function trouble(id: string): Health | undefined {
  const found = problems.value.find(({ ID }) => ID.startsWith(`${id}/`));
  return found && healthOf(found);
}

function ofBackup({ Source: { Name, Target, Last, Subject }, Paused }: BackupStatus) {
  const own: Health = Last ? { tone: "ok", label: "Backed up" } : { tone: "busy", label: "Pending" };
  return {
    name: Name,
    hasVersions: Subject.Kind !== "cluster",
    place: `Backup to ${Target}`,
    omitted: Subject.Skipped,
    time: Last?.Time,
    health: trouble(`backup/${Target}/${Name}`) ?? (Paused ? ({ tone: "warn", label: "Paused" } as const) : own),
  };
}

function ofStandby({ Replica, Standby, State, Point, Automatic, Uncovered }: StandbyStatus) {
  const own: Health = { tone: State === "ready" ? "ok" : "busy", label: capitalize(State) };
  return {
    name: Replica,
    hasVersions: true,
    place: `Standby on ${Standby || "no node"}, ${Automatic ? "automatic" : "manual"} failover`,
    omitted: Uncovered,
    time: Point?.TakenAt,
    health: trouble(`standby/${Replica}`) ?? own,
  };
}

export function Copies({ backups = [], standbys = [] }: { backups?: BackupStatus[]; standbys?: StandbyStatus[] }) {
  const all = [...backups.filter(({ Source }) => Source.Active).map(ofBackup), ...standbys.map(ofStandby)];
  const [shown, more] = usePaged(all.sort(troubleFirst), 8);
  if (all.length === 0) return null;
  return (
    <Card title="Backups and standbys">
      <ul class="rows">
        {shown.map(({ name, hasVersions, place, omitted, time, health }) => (
          <li key={name + place} class="data-copy">
            <span class="strong">{hasVersions ? <Link href={to.data(name)}>{name}</Link> : <Text>{name}</Text>}</span>
            <Status health={health} />
            <Text class="muted">{omitted.length > 0 ? `${place}; omits ${omitted.join(", ")}` : place}</Text>
            {time ? <Ago time={Date.parse(time)} /> : <span class="muted">none yet</span>}
          </li>
        ))}
      </ul>
      {more}
    </Card>
  );
}

export function AllCopies() {
  const hasLeader = settled.value && !quorumLost.value;
  const backups = useQuery<BackupStatus[]>(hasLeader && "/shoal/backups", { everyMs: POLL_MS });
  const standbys = useQuery<StandbyStatus[]>(hasLeader && inSwarm.value && "/shoal/standbys", { everyMs: POLL_MS });
  return <Copies backups={backups.data} standbys={standbys.data} />;
}
