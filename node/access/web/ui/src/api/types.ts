// The parts of the API's JSON that the page reads. Go's empty lists and maps may be null or absent.

export type Labels = Record<string, string>;
type Maybe<T> = T | null;

export type Role = "discovery" | "viewer" | "operator" | "deployer" | "admin";

export interface Identity {
  User: string;
  Role: Role;
  Stacks?: Maybe<string[]>;
  Exec?: boolean;
}

export interface Info {
  Name: string;
  NCPU: number;
  MemTotal: number;
  ServerVersion: string;
  Architecture: string;
  OSType: string;
  SystemTime: string;
  Swarm?: { NodeID: string; NodeAddr: string; LocalNodeState: string; Error?: string };
}

interface Stored {
  ID: string;
  Version: { Index: number };
  CreatedAt: string;
  UpdatedAt: string;
}

export interface Resources {
  NanoCPUs?: number;
  MemoryBytes?: number;
}

export interface MountSpec {
  Type?: string;
  Source?: string;
  Target: string;
}

export interface TaskSpec {
  ContainerSpec?: {
    Image: string;
    Labels?: Maybe<Labels>;
    Mounts?: MountSpec[];
    Secrets?: { SecretID: string; SecretName: string }[];
    Configs?: { ConfigID: string; ConfigName: string }[];
  };
  Resources?: { Limits?: Resources; Reservations?: Resources };
  Placement?: { Constraints?: string[] };
  Networks?: { Target: string }[];
  ForceUpdate?: number;
}

export interface ServiceSpec {
  Name: string;
  Labels?: Maybe<Labels>;
  TaskTemplate: TaskSpec;
  Mode: {
    Replicated?: { Replicas?: number };
    Global?: object;
    ReplicatedJob?: { MaxConcurrent?: number; TotalCompletions?: number };
    GlobalJob?: object;
  };
  Networks?: { Target: string }[];
  UpdateConfig?: { Parallelism?: number; Order?: string; FailureAction?: string };
}

export interface PortConfig {
  Protocol?: string;
  TargetPort: number;
  PublishedPort?: number;
  PublishMode?: string;
}

export interface Service extends Stored {
  Spec: ServiceSpec;
  PreviousSpec?: ServiceSpec;
  Endpoint?: { Ports?: PortConfig[] };
  UpdateStatus?: { State?: string; StartedAt?: string; CompletedAt?: string; Message?: string; Held?: boolean };
  ServiceStatus?: { RunningTasks: number; DesiredTasks: number; CompletedTasks: number };
  Stopped?: boolean;
  JobStatus?: { JobIteration: { Index?: number } };
}

export interface ResolvedImage {
  Image?: string;
  Origin: string;
  Node?: string;
  Detail?: string;
}

export interface Task extends Stored {
  Spec: TaskSpec;
  ServiceID: string;
  Slot?: number;
  NodeID?: string;
  DesiredState: string;
  Status: {
    Timestamp: string;
    State: string;
    Message?: string;
    Err?: string;
    ContainerStatus?: { ContainerID?: string; ExitCode?: number };
  };
  JobIteration?: { Index?: number };
}

export interface ReplicaStatus {
  TaskID: string;
  Code: string;
  Reason: string;
  Remedy: string;
}

export interface Explanation {
  Replicas?: ReplicaStatus[];
  Rollout?: Maybe<{ State: string; Running: number }>;
  ResolvedImage?: Maybe<ResolvedImage[]>;
  Nodes?: Maybe<NodeVerdict[]>;
  Notes?: Maybe<string[]>;
  Held?: string;
  Dependencies?: Dependency[];
  Schedule?: Maybe<{
    Expression: string;
    Timezone: string;
    NextRun: Maybe<string>;
    LastSkipped: Maybe<string>;
    SkipReason: string;
  }>;
  Runs?: JobRun[];
  Rebalance?: Maybe<{ State: string; Moved: number; Message: string }>;
  Moves?: ReplicaMove[];
  Backups?: BackupStatus[];
  Standbys?: StandbyStatus[];
  Routes?: RouteStatus[];
}

export interface RouteStatus {
  URL: string;
  Service: string;
  Ready: number;
  Error: string;
  Certificate: Maybe<{ State: string; NotAfter: Maybe<string>; Failure: Maybe<{ Message?: string }> }>;
}

export interface BackupStatus {
  Source: {
    Name: string;
    Target: string;
    Active: boolean;
    Subject: { Kind: string; Skipped: string[] };
    Last: Maybe<{ Time: string }>;
  };
  Paused: Maybe<string>;
}

export interface DataList {
  Sets: DataSet[];
  Warnings: string[];
}

export interface DataSet {
  Name: string;
  Stack: string;
  Node: string;
  Contents: string[];
  Protection: string;
  Targets: string[];
  Notes: string[];
  Versions: DataVersion[];
}

export interface DataVersion {
  ID: string;
  Kind: "live" | "standby" | "snapshot" | "kept";
  Time: string | null;
  Location: string;
  Bytes: number | null;
  Contents: string[];
}

export interface Promotion {
  Standby: StandbyStatus;
  Lossless: boolean;
  Warnings: string[];
}

export interface StandbyStatus {
  Owner: string;
  Epoch: number;
  Companions: string[];
  Replica: string;
  Standby: string;
  State: string;
  Automatic: boolean;
  Uncovered: string[];
  Point: Maybe<{ TakenAt: string }>;
}

export interface Dependency {
  Service: string;
  Condition: string;
  State: string;
  Reason: string;
}

export interface JobRun {
  Iteration: number;
  State: string;
  StartedAt: string;
  EndedAt: Maybe<string>;
  ExitCode: Maybe<number>;
  Error: string;
  TaskIDs: string[];
}

export interface ReplicaMove {
  ID: string;
  Replica: string;
  Source: string;
  Target: string;
  Phase: string;
  Message: string;
  CopiedBytes: number;
  TotalBytes: number;
  Error: string;
}

export interface NodeVerdict {
  ID: string;
  Name: string;
  Tasks: number;
  UnreservedNanoCPUs: number;
  UnreservedMemoryBytes: number;
  Reasons?: Maybe<string[]>;
}

export interface SwarmNode extends Stored {
  Spec: { Name?: string; Labels?: Maybe<Labels>; Role: string; Availability: string };
  Description?: {
    Hostname?: string;
    Platform?: { Architecture?: string; OS?: string };
    Resources?: Resources;
    Engine?: { EngineVersion?: string };
  };
  Status: {
    State: string;
    Message?: string;
    Addr?: string;
  };
  ManagerStatus?: { Leader?: boolean; Reachability?: string };
}

export interface NodeStatus {
  Node: string;
  NodeID: string;
  Version: string;
  /** Only the leader knows how many managers are reachable. */
  Manager?: Maybe<{
    Leader: boolean;
    HasQuorum: boolean;
    LagEntries: number;
    Managers: number;
    Reachable?: Maybe<number>;
  }>;
  CertificateExpiry?: Maybe<string>;
  DiskFreeBytes: number;
  DiskTotalBytes: number;
  /** Of the whole host; `CPU` counts busy CPUs. Older nodes do not report it. */
  Usage?: Maybe<{ CPUs: number; CPU: number; MemoryTotalBytes: number; MemoryUsedBytes: number }>;
}

export interface ClusterStatus {
  Nodes?: Maybe<NodeStatus[]>;
  Missing?: Maybe<string[]>;
}

export interface MountPoint {
  Type: string;
  Name?: string;
  Source: string;
  Destination: string;
  RW: boolean;
}

type Endpoints = Record<string, { NetworkID?: string; IPAddress?: string; GlobalIPv6Address?: string }>;

export interface Container {
  Id: string;
  Names: string[];
  Image: string;
  ImageID: string;
  Created: number;
  State: string;
  Status: string;
  Labels?: Maybe<Labels>;
  Ports?: Maybe<{ IP?: string; PrivatePort: number; PublicPort?: number; Type: string }[]>;
  Mounts?: Maybe<MountPoint[]>;
  NetworkSettings?: { Networks?: Maybe<Endpoints> };
}

export interface ContainerDetails {
  Id: string;
  Name: string;
  Path?: string;
  Args?: Maybe<string[]>;
  Created: string;
  RestartCount: number;
  State: {
    Status: string;
    Running: boolean;
    OOMKilled: boolean;
    ExitCode: number;
    Error?: string;
    StartedAt: string;
    FinishedAt: string;
    Health?: { Status: string; Log?: Maybe<{ Start: string; ExitCode: number; Output: string }[]> };
  };
  Config: { Image: string; Env?: Maybe<string[]>; Labels?: Maybe<Labels> };
  HostConfig?: { AutoRemove?: boolean; Memory?: number; NanoCpus?: number; RestartPolicy?: { Name?: string } };
  Mounts?: Maybe<MountPoint[]>;
  NetworkSettings?: { Networks?: Maybe<Endpoints> };
}

export interface Image {
  Id: string;
  RepoTags?: Maybe<string[]>;
  RepoDigests?: Maybe<string[]>;
  Created: number;
  Size: number;
  Node?: string;
}

export interface Volume {
  Name: string;
  Driver: string;
  CreatedAt?: string;
  UsageData?: Maybe<{ Size: number }>;
}

export interface Network {
  Id: string;
  Name: string;
  Created: string;
  Driver: string;
  Scope: string;
  IPAM?: { Config?: Maybe<{ Subnet?: string }[]> };
}

/** A secret or a config. */
export interface StoredFile extends Stored {
  Spec: { Name: string; Data?: string };
}

export type Samples = (number | null)[];

export interface ContainerHistory {
  ID: string;
  Name: string;
  Node: string;
  ServiceID?: string;
  Slot?: number;
  CPU: Samples;
  Memory: Samples;
  Rx: Samples;
  Tx: Samples;
}

export interface History {
  StepSeconds: number;
  End: number;
  Containers?: Maybe<ContainerHistory[]>;
  Missing?: Maybe<string[]>;
}

export interface EngineEvent {
  Type: string;
  Action: string;
  Actor: { ID: string; Attributes?: Maybe<Labels> };
  timeNano: number;
}

export interface AuditRecord {
  Time: string;
  Node: string;
  User: string;
  Via: string;
  Address?: string;
  Kind: string;
  Action: string;
  Object?: string;
  Stack?: string;
  Outcome: string;
  Status?: number;
  Fields?: Maybe<string[]>;
}

export interface Problem {
  ID: string;
  Kind: string;
  Code: string;
  Severity: string;
  Title: string;
  Reason: string;
  Name: string;
  ObjectID: string;
  Since?: Maybe<string>;
  Hint?: string;
  /** The underlying error; only for admins. */
  Detail?: string;
}

export interface ProblemReport {
  /** The worst first. */
  Problems: Problem[];
  Unchecked: { Source: string; Reason: string }[];
}

export interface UnusedList {
  Items: { Node: string; ID: string }[];
  Missing?: Maybe<string[]>;
}

export interface DrainedReplica {
  Name: string;
  Outcome: string;
  GoesDown?: boolean;
  Target?: string;
  Reason?: string;
  Volumes?: Maybe<string[]>;
}

export interface DrainPlan {
  Replicas: DrainedReplica[];
  Refusal?: string;
}

export interface FileEntry {
  Name: string;
  Type: string;
  Size: number;
  Mode: number;
  UID: number;
  GID: number;
  ModifiedAt: string;
  LinkTarget?: string;
}

export interface RevisionDifference {
  Service: string;
  Field: string;
  Old: string;
  New: string;
}

export interface StackRevision {
  Number: number;
  Kind: "deploy" | "rollback" | "found";
  Outcome: string;
  CreatedAt: string;
  Author: string;
  Commit: string;
  Restored: number | null;
  Changed: string[];
  Failed: string[];
  Differences: { Listed: RevisionDifference[]; Omitted: number };
}

export interface StackHistory {
  /** Oldest first. */
  Revisions: StackRevision[];
  Serving: number | null;
  Drift: string[];
}

export interface OutputLine {
  Tone: string;
  Text: string;
}

export interface StackProgress {
  Output: ({ Line: OutputLine } | { Rows: OutputLine[] })[];
  Cursor: string;
  Rows: OutputLine[];
  Result: { Ok: string } | { Err: string } | null;
}
