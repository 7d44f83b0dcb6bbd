// A stack's history. The daemon computes the differences, and hides their secrets.
import { RollbackDialog } from "../../actions/rollback";
import { stackPath } from "../../api/rollback";
import type { RevisionDifference, StackHistory, StackRevision } from "../../api/types";
import { Ago, Button, Status, Text, usePaged } from "../../components/basics";
import { Dialog } from "../../components/Dialog";
import { Card, Loaded } from "../../components/layout";
import { type Column, Table } from "../../components/Table";
import { count, nameList } from "../../model/format";
import { describe, outcomeOf } from "../../model/revisions";
import { openDialog } from "../../state/overlays";
import { useQuery } from "../../state/query";
import { can } from "../../state/session";

/** Revisions have no events. */
const POLL_MS = 5000;

const value = (text: string, side: string) => (
  <Text class={text === "(none)" || text === "(hidden)" ? "muted" : `mono ${side}`}>{text}</Text>
);

const DIFFERENCES: Column<RevisionDifference>[] = [
  {
    title: "Setting",
    cell: ({ Service, Field }) => (
      <>
        <Text class="muted">{Service}</Text> <Text>{Field}</Text>
      </>
    ),
  },
  { title: "Before", width: "30%", cell: ({ Old }) => value(Old, "before") },
  { title: "After", width: "30%", cell: ({ New }) => value(New, "after") },
];

function DifferencesDialog({ revision }: { revision: StackRevision }) {
  const { Listed, Omitted } = revision.Differences;
  return (
    <Dialog title={`Differences of revision ${revision.Number}`}>
      <div class="dialog-body">
        <p>
          <Text>{`${describe(revision)}.`}</Text>
        </p>
        <Table label="Differences" columns={DIFFERENCES} rows={Listed} />
        {Omitted > 0 && <p class="muted">The history omits {count(Omitted, "further difference")}.</p>}
      </div>
    </Dialog>
  );
}

function columnsOf(stack: string, serving: number | null, changed: () => void): Column<StackRevision>[] {
  const actions = (revision: StackRevision) => (
    <div class="row-actions">
      {can("operate") && revision.Outcome === "succeeded" && revision.Number !== serving && (
        <Button onClick={() => openDialog(<RollbackDialog stack={stack} revision={revision} changed={changed} />)}>
          Roll back
        </Button>
      )}
      {revision.Differences.Listed.length > 0 && (
        <Button kind="quiet" onClick={() => openDialog(<DifferencesDialog revision={revision} />)}>
          Differences
        </Button>
      )}
    </div>
  );
  return [
    {
      title: "Revision",
      cell: ({ Number: number }) => (
        <>
          <strong>{number}</strong> {number === serving && <span class="tag">Serving</span>}
        </>
      ),
    },
    { title: "Outcome", cell: (revision) => <Status health={outcomeOf(revision)} /> },
    { title: "Created", class: "md", cell: ({ CreatedAt }) => <Ago time={Date.parse(CreatedAt)} /> },
    { title: "Author", class: "md", cell: ({ Author }) => <Text>{Author}</Text> },
    { title: "Commit", class: "lg", cell: ({ Commit }) => <Text class="mono">{Commit}</Text> },
    { title: "Description", class: "md", cell: (revision) => <Text>{describe(revision)}</Text> },
    { title: "Changed", class: "lg", cell: ({ Changed }) => <Text>{nameList(Changed)}</Text> },
    { title: "Actions", class: "right", cell: actions },
  ];
}

export function Revisions({ stack }: { stack: string }) {
  const history = useQuery<StackHistory>(stackPath(stack, "revisions"), { everyMs: POLL_MS });
  const [rows, more] = usePaged([...(history.data?.Revisions ?? [])].reverse(), 8);
  return (
    <Card title="History">
      <Loaded query={history} what="the history">
        {({ Serving, Drift }) =>
          rows.length === 0 ? (
            <p class="footnote">
              No revisions yet: the next <code>shoal stack deploy</code> stores the first.
            </p>
          ) : (
            <>
              <Table label="Revisions" columns={columnsOf(stack, Serving, history.reload)} rows={rows} />
              {more}
              {Drift.length > 0 && (
                <p class="footnote">
                  <Text>{`Other commands have changed ${nameList(Drift)} since the newest revision.`}</Text>
                </p>
              )}
            </>
          )
        }
      </Loaded>
    </Card>
  );
}
