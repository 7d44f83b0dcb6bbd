// The addresses of the page's views.

export interface Route {
  path: string[];
  query: Record<string, string>;
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export function parseRoute(hash: string): Route {
  const [, path = "", query = ""] = /^#\/([^?]*)\??(.*)$/s.exec(hash) ?? [];
  return { path: path.split("/").filter(Boolean).map(decode), query: Object.fromEntries(new URLSearchParams(query)) };
}

export function href(path: string[], query: Record<string, string> = {}): string {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/** The section of the sidebar that a view belongs to. */
export function sectionOf({ path: [first = "", kind], query }: Route): string {
  if (first === "files") return query.volume ? "resources" : "containers";
  const section = first === "inspect" ? `${kind}s` : first;
  return section === "services" ? "stacks" : section;
}

export const to = {
  stack: (name: string) => href(["stacks", name]),
  service: (name: string) => href(["services", name]),
  container: (id: string) => href(["containers", id.slice(0, 12)]),
  terminal: (id: string) => href(["containers", id.slice(0, 12), "terminal"]),
  node: (name: string) => href(["nodes", name]),
  data: (name: string) => href(["data", name]),
  logs: (query: { stack?: string; service?: string; container?: string; task?: string }) => href(["logs"], query),
  inspect: (kind: "service" | "container" | "node", name: string) => href(["inspect", kind, name]),
  files: (query: { container?: string; volume?: string; node?: string }) => href(["files"], query),
  activity: (object: string) => href(["activity"], { object }),
};
