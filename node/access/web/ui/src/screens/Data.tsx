// All data with its protection, and the versions of one stack, service or container.
import { useEffect } from "preact/hooks";
import { BackUpDialog, DeleteDialog, PromoteDialog, RestoreDialog } from "../actions/data";
import { withQuery } from "../api/http";
import type { DataList, DataSet, DataVersion } from "../api/types";
import { Ago, Button, Callout, Empty, Link, Status, Text, usePaged } from "../components/basics";
import { Card, Filter, Loaded, Page } from "../components/layout";
import { type Column, Table } from "../components/Table";
import { isSnapshot, protectionOf, versionId, withSnapshots } from "../model/data";
import { bytes, capitalize } from "../model/format";
import { href, to } from "../model/routes";
import { matcher, visible } from "../model/text";
import { openDialog } from "../state/overlays";
import { useQuery } from "../state/query";
import { param } from "../state/router";
import { can } from "../state/session";

/** Each request queries the nodes. */
const POLL_MS = 30_000;

const age = (version?: DataVersion) => version?.Time && <Ago time={Date.parse(version.Time)} />;
const newest = (kind: DataVersion["Kind"]) => (set: DataSet) => age(set.Versions.find(({ Kind }) => Kind === kind));
const contents = ({ Contents }: { Contents: string[] }) => <Text class="mono">{Contents.join(", ")}</Text>;

const COLUMNS: Column<DataSet>[] = [
  {
    title: "Name",
    cell: ({ Name }) => (
      <Link href={to.data(Name)} row>
        {Name}
      </Link>
    ),
  },
  { title: "Protection", cell: (set) => <Status health={protectionOf(set)} /> },
  { title: "Snapshot", cell: newest("snapshot") },
  { title: "Standby", class: "md", cell: newest("standby") },
  { title: "Kept", class: "md", cell: newest("kept") },
  { title: "Node", class: "lg", cell: ({ Node }) => <Text>{Node}</Text> },
  { title: "Contents", class: "lg", width: "25%", cell: contents },
];

function Notes({ all }: { all: string[] }) {
  return all.map((note) => (
    <p key={note} class="footnote">
      <Text>{capitalize(note)}</Text>
    </p>
  ));
}

function BackUp({ name, sets, changed }: { name: string; sets: DataSet[]; changed(): void }) {
  if (!can("administer") || !sets.some(({ Targets }) => Targets.length > 0)) return null;
  return (
    <Button icon="up" onClick={() => openDialog(<BackUpDialog name={name} changed={changed} />)}>
      Back up now
    </Button>
  );
}

export function Data() {
  const list = useQuery<DataList>("/shoal/data", { everyMs: POLL_MS });
  const [all, matches] = [list.data?.Sets ?? [], matcher(param("q"))];
  const found = all.filter((set) =>
    matches([set.Name, set.Stack, set.Node, set.Protection, ...set.Contents].join(" ")),
  );
  const [rows, more] = usePaged(found, 100);
  const actions = (
    <>
      <Filter label="Filter data" />
      <BackUp name="" sets={all} changed={list.reload} />
    </>
  );
  return (
    <Page title="Data" actions={actions}>
      {all.some(({ Protection }) => Protection === "unprotected") && (
        <Callout tone="warn" title="Some data is unprotected.">
          A default target backs up all data: see <code>shoal backup target add --help</code>.
        </Callout>
      )}
      <Loaded query={list} what="the data">
        {({ Warnings }) => (
          <div class="card">
            {rows.length > 0 ? (
              <Table label="Data" columns={COLUMNS} rows={rows} />
            ) : (
              <Empty icon="search" title="No data found" />
            )}
            {more}
            <Notes all={Warnings} />
          </div>
        )}
      </Loaded>
    </Page>
  );
}

function VersionActions(props: { name: string; version: DataVersion; changed(): void }) {
  const { Kind } = props.version;
  if (Kind === "live") return null;
  if (Kind === "standby") return <Button onClick={() => openDialog(<PromoteDialog {...props} />)}>Promote</Button>;
  return (
    <>
      {Kind === "kept" && (
        <Button icon="remove" label="Delete" onClick={() => openDialog(<DeleteDialog {...props} />)} />
      )}
      <Button onClick={() => openDialog(<RestoreDialog {...props} />)}>Restore</Button>
    </>
  );
}

function SetCard({ set, changed }: { set: DataSet; changed(): void }) {
  const [rows, more] = usePaged(set.Versions, 20);
  const columns: Column<DataVersion>[] = [
    { title: "Version", cell: (version) => <Text class="mono">{versionId(version)}</Text> },
    { title: "Kind", class: "md", cell: ({ Kind }) => capitalize(Kind) },
    { title: "Age", cell: age },
    { title: "Location", class: "md", cell: ({ Location }) => <Text>{Location}</Text> },
    { title: "Size", class: "lg", cell: ({ Bytes }) => Bytes !== null && bytes(Bytes) },
    { title: "Contents", class: "lg", cell: contents },
  ];
  const cell = (version: DataVersion) => <VersionActions name={set.Name} version={version} changed={changed} />;
  if (can("administer")) columns.push({ title: "Actions", class: "right", width: "150px", cell });
  return (
    <Card
      title={visible(set.Name)}
      note={<Status health={protectionOf(set)} />}
      actions={<BackUp name={set.Name} sets={[set]} changed={changed} />}
    >
      <Table label="Versions" columns={columns} rows={rows} />
      {more}
      <Notes all={set.Notes} />
    </Card>
  );
}

export function Versions({ name }: { name: string }) {
  const known = useQuery<DataList>(withQuery("/shoal/data", { name }), { everyMs: POLL_MS });
  // Reading a target costs time and money, so it is repeated only when there is another last snapshot.
  const last = known.data?.Sets.flatMap((set) => set.Versions.filter(isSnapshot).map(versionId)).join();
  const stored = useQuery<DataList>(can("administer") && !!last && withQuery("/shoal/data/versions", { name }));
  useEffect(() => {
    if (stored.data) stored.reload();
  }, [last]);
  return (
    <Page title={name} crumbs={[["Data", href(["data"])]]}>
      <Loaded query={known} what="the versions">
        {({ Sets, Warnings }) => (
          <>
            {Sets.length === 0 && <Empty icon="search" title="No data found" />}
            {Sets.map((set) => (
              <SetCard key={set.Name + set.Node} set={withSnapshots(set, stored.data)} changed={known.reload} />
            ))}
            <Notes all={Warnings} />
            {can("administer") && last && (
              <Loaded query={stored} what="the earlier snapshots">
                {(all) => <Notes all={all.Warnings.filter((warning) => !Warnings.includes(warning))} />}
              </Loaded>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}
