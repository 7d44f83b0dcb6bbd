// Backs up, restores and promotes data. The daemon conducts each; closing the tab ends only a restore that has stopped nothing yet.
import { request } from "../api/http";
import type { DataVersion, Promotion } from "../api/types";
import { Ago, Callout, Text } from "../components/basics";
import { Confirm } from "../components/Dialog";
import { Loaded } from "../components/layout";
import { type JobReport, RESULT_UNKNOWN, readJob, versionId } from "../model/data";
import { shoal } from "../model/text";
import { useQuery } from "../state/query";

const RESTORE = "/shoal/data/restore";

interface Props {
  name: string;
  changed(): void;
}

async function parseJob(response: Response): Promise<JobReport> {
  return readJob(await response.text().catch(() => Promise.reject(new Error(RESULT_UNKNOWN))));
}

async function runJob(path: string, body: object): Promise<string[]> {
  return (await parseJob(await request("POST", path, body))).warnings;
}

function Warnings({ all }: { all: string[] }) {
  return all.map((warning) => <Callout key={warning} tone="warn" title={<Text>{warning}</Text>} />);
}

/** Without a name, backs up everything. */
export function BackUpDialog({ name, changed }: Props) {
  const Names = name ? [name] : [];
  return (
    <Confirm
      verb="Back up"
      what={`back up ${name || "all data that has a target"}`}
      done="The backup is complete."
      command={shoal("backup", "run", ...Names)}
      run={() => runJob("/shoal/backups/run", { Names }).finally(changed)}
    >
      <p>The services are frozen for a moment, and run during the upload.</p>
    </Confirm>
  );
}

export function RestoreDialog({ name, version, changed }: Props & { version: DataVersion }) {
  const body = { Name: name, Version: version.ID };
  const plan = useQuery(RESTORE, { body: { ...body, DryRun: true }, parse: parseJob });
  return (
    <Confirm
      verb="Restore"
      what={`restore ${name}`}
      done={`Restored ${name}.`}
      command={shoal("data", "restore", name, "--version", versionId(version))}
      danger
      disabled={!plan.data}
      run={() => runJob(RESTORE, body).finally(changed)}
    >
      <p>The services stop for the switch. The live data becomes a kept version, which you can restore to go back.</p>
      <Loaded query={plan} what="the plan">
        {({ steps, warnings }) => (
          <>
            <Text class="lines">{steps.join("\n")}</Text>
            <Warnings all={warnings} />
          </>
        )}
      </Loaded>
    </Confirm>
  );
}

export function PromoteDialog({ name, changed }: Props) {
  const [service = "", slot] = name.split(".");
  const [path, Slot] = [`/shoal/services/${encodeURIComponent(service)}/promote`, Number(slot)];
  const plan = useQuery<Promotion>(path, { body: { Slot, DryRun: true } });
  // The daemon refuses if the preview is no longer true.
  const body = { Slot, Epoch: plan.data?.Standby.Epoch, Lossless: plan.data?.Lossless };
  return (
    <Confirm
      verb="Promote"
      what={`promote the standby copy of ${name}`}
      done={`The promotion of ${name} has begun. Its service's screen shows the progress.`}
      command={shoal("service", "promote", name)}
      danger
      disabled={!plan.data}
      run={() => request("POST", path, body).finally(changed)}
    >
      <Loaded query={plan} what="the plan">
        {({ Standby: { Owner, Standby, Point, Companions }, Lossless, Warnings: warnings }) => (
          <>
            <p>
              <Text>{`${[name, ...Companions].join(", ")} will switch from ${Owner} to ${Standby}.`}</Text>
            </p>
            {Lossless ? (
              <p>The replica stops briefly, and moves with all its writes.</p>
            ) : (
              <Callout tone="bad" title="The service will lose all writes since the copy.">
                It was taken <Ago time={Date.parse(Point?.TakenAt ?? "")} />. Nothing is deleted on the old node.
              </Callout>
            )}
            <Warnings all={warnings} />
          </>
        )}
      </Loaded>
    </Confirm>
  );
}

export function DeleteDialog({ name, version: { ID }, changed }: Props & { version: DataVersion }) {
  return (
    <Confirm
      verb="Delete"
      what={`delete ${ID} of ${name}`}
      done={`Deleted ${ID}.`}
      command={shoal("data", "rm", name, "--version", ID)}
      danger
      run={() => request("POST", "/shoal/data/remove", { Name: name, Version: ID }).finally(changed)}
    >
      <p>This version may have writes that exist nowhere else. Deleting it cannot be undone.</p>
    </Confirm>
  );
}
