// Turns the bytes of a log stream, requested with timestamps, into lines.
import { plainText } from "./ansi";

const LINE_CHARS_MAX = 16 * 1024;
const STAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z /;
const DETAILS = /^com\.docker\.swarm\.node\.id=(\w*),\S*?task\.id=(\w+)\S* /;

export interface Line {
  /** Unique in this page. */
  id: number;
  /** RFC 3339 with nine digits, so that it sorts as text. */
  stamp: string;
  /** The id of the task or container. */
  source: string;
  nodeId?: string;
  stderr: boolean;
  raw: string;
  text: string;
}

let lastId = 0;

export class LogParser {
  private rest = new Uint8Array();
  private readonly decoder = new TextDecoder();

  /** `report` gets the daemon's own messages, such as that a node's logs are unavailable. */
  constructor(
    private readonly source: string,
    private readonly hasDetails: boolean,
    private readonly report: (message: string) => void = () => {},
  ) {}

  push(chunk: Uint8Array): Line[] {
    const bytes = new Uint8Array(this.rest.length + chunk.length);
    bytes.set(this.rest);
    bytes.set(chunk, this.rest.length);
    const view = new DataView(bytes.buffer);
    const lines: Line[] = [];
    let at = 0;
    while (at < bytes.length) {
      // A frame begins with its stream's number. The log of a terminal has no frames, and a line begins with a digit.
      const stream = view.getUint8(at);
      const framed = stream <= 3;
      if (framed && bytes.length - at < 8) break;
      const start = framed ? at + 8 : at;
      const overlong = bytes.length - at > 4 * LINE_CHARS_MAX ? bytes.length : Infinity;
      const end = framed ? start + view.getUint32(at + 4) : bytes.indexOf(10, at) + 1 || overlong;
      if (end > bytes.length) break;
      for (const text of this.decoder.decode(bytes.subarray(start, end)).split("\n")) {
        if (text) this.parse(text, stream === 2, lines);
      }
      at = end;
    }
    this.rest = bytes.slice(at);
    return lines;
  }

  /** Returns a terminal's last line, if it has no line feed. */
  finish(): Line[] {
    return (this.rest[0] ?? 0) > 3 ? this.push(Uint8Array.of(10)) : [];
  }

  private parse(text: string, stderr: boolean, into: Line[]) {
    const stamp = STAMP.exec(text);
    if (!stamp) return this.report(text.slice(0, 500));
    const body = text.slice(stamp[0].length);
    const details = this.hasDetails ? DETAILS.exec(body) : null;
    const whole = body.slice(details?.[0].length).replace(/\r$/, "");
    const raw = whole.length > LINE_CHARS_MAX ? `${whole.slice(0, LINE_CHARS_MAX)}…` : whole;
    into.push({
      id: ++lastId,
      stamp: `${stamp[1]}.${(stamp[2] ?? "").padEnd(9, "0")}Z`,
      source: details?.[2] ?? this.source,
      nodeId: details?.[1],
      stderr,
      raw,
      text: plainText(raw),
    });
  }
}

export interface Structured {
  level: string;
  message: string;
  fields: [name: string, value: string][];
  value: object;
}

/** Folds a line that is a JSON object into its level, its message and the other fields. */
export function parseStructured(text: string): Structured | undefined {
  if (!text.startsWith("{")) return undefined;
  try {
    const value: object = JSON.parse(text);
    const fields = new Map(
      Object.entries(value).map(([name, item]) => [name, typeof item === "string" ? item : JSON.stringify(item)]),
    );
    const take = (...names: string[]) => {
      const name = names.find((candidate) => fields.has(candidate)) ?? "";
      const found = fields.get(name) ?? "";
      if (name) fields.delete(name);
      return found;
    };
    take("time", "ts", "timestamp", "@timestamp");
    return { level: take("level", "severity", "lvl"), message: take("msg", "message"), fields: [...fields], value };
  } catch {
    return undefined;
  }
}
