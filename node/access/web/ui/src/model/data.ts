// Presents data and its versions, and reads the messages of a backup or restore.
import type { DataList, DataSet, DataVersion } from "../api/types";
import { capitalize } from "./format";
import type { Health, Tone } from "./health";

const TONES: Record<string, Tone> = { protected: "ok", pending: "busy", disposable: "idle", unused: "idle" };
const WARNING = "WARNING: ";
export const RESULT_UNKNOWN =
  "the connection ended, so the result is unknown: see the Overview and this data's versions";

export function protectionOf({ Protection, Notes }: DataSet): Health {
  return { tone: TONES[Protection] ?? "warn", label: capitalize(Protection), reason: Notes.join("; ") };
}

export const versionId = ({ ID, Kind }: DataVersion) => (Kind === "snapshot" ? ID.slice(0, 8) : ID);

export const isSnapshot = ({ Kind }: DataVersion) => Kind === "snapshot";

/** Adds the snapshots that were read from the targets to a set that has only its last ones. */
export function withSnapshots(set: DataSet, stored?: DataList): DataSet {
  const snapshots = stored?.Sets.find(({ Name }) => Name === set.Name)?.Versions.filter(isSnapshot) ?? [];
  const others = set.Versions.filter(({ ID }) => !snapshots.some((snapshot) => snapshot.ID === ID));
  const time = ({ Time }: DataVersion) => (Time ? Date.parse(Time) : Number.MAX_SAFE_INTEGER);
  return { ...set, Versions: [...others, ...snapshots].sort((a, b) => time(b) - time(a)) };
}

export interface JobReport {
  steps: string[];
  warnings: string[];
}

/** Throws unless the messages end with the summary, which is the one without an id. The status is 200 either way. */
export function readJob(text: string): JobReport {
  const report: JobReport = { steps: [], warnings: [] };
  let isComplete = false;
  // What follows the last line break is empty, or was cut off.
  for (const line of text.split("\n").slice(0, -1)) {
    const { id, status = "", errorDetail } = JSON.parse(line);
    if (errorDetail) throw new Error([...report.steps, ...report.warnings, errorDetail.message].join("\n"));
    isComplete = !id;
    if (id) report[status.startsWith(WARNING) ? "warnings" : "steps"].push(`${id}: ${status.replace(WARNING, "")}`);
  }
  if (!isComplete) throw new Error(RESULT_UNKNOWN);
  return report;
}
