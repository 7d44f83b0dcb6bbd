// Rolls a stack back to a good revision. The leader finishes it, also if the tab closes.
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { rollBack } from "../api/rollback";
import type { OutputLine, StackRevision } from "../api/types";
import { Ago, Callout, Checkbox, Text } from "../components/basics";
import { Confirm } from "../components/Dialog";
import { dataToLeave } from "../model/revisions";
import { shoal } from "../model/text";

interface Props {
  stack: string;
  revision: StackRevision;
  changed(): void;
}

export function RollbackDialog({ stack, revision: { Number: to, CreatedAt }, changed }: Props) {
  const [lines, show] = useState<OutputLine[]>([]);
  // The data that a refusal has named, and the part of it that the user has agreed to leave.
  const [asked, setAsked] = useState<string[]>([]);
  const [leaveData, setLeaveData] = useState<string[]>([]);
  const isOpen = useRef(true);
  useEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );

  async function run() {
    show([]);
    try {
      return await rollBack({ stack, to, leaveData, show, isWatched: () => isOpen.current });
    } catch (error) {
      setAsked([...new Set([...asked, ...dataToLeave(ApiError.from(error).message)])]);
      throw error;
    } finally {
      changed();
    }
  }

  const flags = ["--to", String(to), ...leaveData.flatMap((name) => ["--leave-data", name])];
  return (
    <Confirm
      verb="Roll back"
      what={`roll back ${stack} to revision ${to}`}
      done={`Rolled back ${stack} to revision ${to}.`}
      command={shoal("stack", "rollback", ...flags, stack)}
      danger
      disabled={asked.some((name) => !leaveData.includes(name))}
      run={run}
    >
      <p>
        The services get the images, settings, files and secrets of revision {to}, from{" "}
        <Ago time={Date.parse(CreatedAt)} />. A job that differs runs again in its earlier version.
      </p>
      <p>No data is restored, so the earlier images must be able to read the data as it is now.</p>
      {asked.length > 0 && (
        <Callout tone="warn" title="This rollback would leave data behind.">
          No file is deleted, but the services stop using it. Confirm each to continue.
        </Callout>
      )}
      {asked.map((name) => (
        <Checkbox
          key={name}
          checked={leaveData.includes(name)}
          onChange={(on) => setLeaveData(on ? [...leaveData, name] : leaveData.filter((other) => other !== name))}
        >
          <Text>{`Stop using ${name}`}</Text>
        </Checkbox>
      ))}
      <div role="log" aria-label="Progress" hidden={lines.length === 0}>
        <Text class="lines mono">{lines.map((line) => line.Text).join("\n")}</Text>
      </div>
    </Confirm>
  );
}
