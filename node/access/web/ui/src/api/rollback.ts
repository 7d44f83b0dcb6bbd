// Has the leader roll a stack back, and follows its output, as `shoal stack rollback` does.
import { sleep } from "../state/list";
import { ApiError, get, request, withQuery } from "./http";
import type { OutputLine, StackProgress } from "./types";

/** Each poll also renews the lock, which lasts 10 s. */
const POLL_MS = 1000;
/** A change of leader interrupts the reports, but not the rollback. */
const CONTACT_TIMEOUT_MS = 60_000;

export const stackPath = (stack: string, route: string) => `/shoal/stacks/${encodeURIComponent(stack)}/${route}`;

interface Rollback {
  stack: string;
  to: number;
  leaveData: string[];
  show(lines: OutputLine[]): void;
  /** Once nobody watches, the lock is released, so that a later command can take over. */
  isWatched(): boolean;
}

/** The daemon makes no second revision for a repeated token. */
async function patiently<T>(send: () => Promise<T>): Promise<T> {
  const end = Date.now() + CONTACT_TIMEOUT_MS;
  for (;;) {
    try {
      return await send();
    } catch (thrown) {
      const { status, message } = ApiError.from(thrown);
      if (status !== 0 && (status < 500 || status === 501)) throw thrown;
      if (Date.now() > end) throw new Error(`${message}\nThe cluster may still finish the rollback: see the history.`);
    }
    await sleep(POLL_MS);
  }
}

/** Returns the warnings, or throws the reason of a failure. */
export async function rollBack({ stack, to, leaveData, show, isWatched }: Rollback): Promise<string[]> {
  // `randomUUID` is missing over plain HTTP.
  const token = crypto.getRandomValues(new Uint32Array(4)).join("-");
  const lock = (Action: string) =>
    request("POST", `/shoal/stack-locks/${encodeURIComponent(stack)}`, {
      Action,
      Token: token,
      Holder: "a rollback in the dashboard",
    });
  // Without the lock, the rollback would supersede a deploy that somebody is waiting for.
  await lock("take");
  let isLocked = true;
  // A lock that is lost expires, and the leader reports a command that takes over.
  const keepLock = async (wanted: boolean) => {
    if (isLocked) await lock(wanted ? "renew" : "release").catch(() => {});
    isLocked &&= wanted;
  };
  try {
    await patiently(async () => {
      // A repeated request must not overtake a command that got the lock meanwhile.
      await lock("renew");
      await request("POST", stackPath(stack, "rollback"), { Token: token, To: to, LeaveData: leaveData });
    });
    const lines: OutputLine[] = [];
    for (let cursor = ""; ; await sleep(POLL_MS)) {
      const path = withQuery(stackPath(stack, "progress"), { token, cursor });
      const { Output, Cursor, Rows, Result } = await patiently(() => get<StackProgress>(path));
      cursor = Cursor;
      lines.push(...Output.flatMap((output) => ("Line" in output ? output.Line : output.Rows)));
      show(Result ? [...lines] : [...lines, ...Rows]);
      if (Result && "Err" in Result) throw new Error(Result.Err);
      if (Result) return lines.filter(({ Tone }) => Tone === "warning").map(({ Text }) => Text);
      await keepLock(isWatched());
    }
  } finally {
    await keepLock(false);
  }
}
