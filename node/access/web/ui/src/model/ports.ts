// Published ports: as links, and as the table of `shoal ports`.
import type { Container, Service } from "../api/types";
import type { Workload } from "./cluster";
import { splitName } from "./containers";
import { isWanted } from "./services";

export interface PortLink {
  label: string;
  title: string;
  /** Absent for protocols that a browser does not speak. */
  url?: string;
}

export interface OpenPort {
  owner: string;
  port: string;
  address: string;
  reach: string;
}

const isWildcard = (ip = "") => ip === "" || ip === "0.0.0.0" || ip === "::";
const bracketed = (host: string) => (host.includes(":") && !host.startsWith("[") ? `[${host}]` : host);

function portLink(host: string, published: number, target: number, protocol = "tcp"): PortLink {
  const title = `Port ${published} routes to ${target}/${protocol}`;
  if (protocol !== "tcp") return { label: `${published}/${protocol}`, title };
  const scheme = target === 443 || target === 8443 ? "https" : "http";
  // A node reports its own address, so it is checked before it becomes a link.
  const url = /^[\w.:[\]-]+$/.test(host) ? `${scheme}://${bracketed(host)}:${published}/` : undefined;
  return { label: String(published), title, url };
}

/** `addressOf` returns a node's address, or without a name that of the serving node. */
export function portLinks(workload: Workload, addressOf: (node?: string) => string): PortLink[] {
  const links =
    workload.kind === "service"
      ? (workload.service.Endpoint?.Ports ?? []).flatMap(({ PublishedPort, TargetPort, Protocol, PublishMode }) => {
          const node =
            PublishMode === "host"
              ? workload.tasks.find((task) => isWanted(task) && task.Status.State === "running")?.NodeID
              : undefined;
          return PublishedPort ? portLink(addressOf(node), PublishedPort, TargetPort, Protocol) : [];
        })
      : (workload.container.Ports ?? []).flatMap(({ IP = "", PublicPort, PrivatePort, Type }) =>
          PublicPort ? portLink(isWildcard(IP) ? addressOf(workload.node) : IP, PublicPort, PrivatePort, Type) : [],
        );
  return links.filter((link, index) => links.findIndex(({ label }) => label === link.label) === index);
}

export function openPorts(containers: Container[], services: Service[]): OpenPort[] {
  const ofServices = services.flatMap(({ Spec, Endpoint }) =>
    (Endpoint?.Ports ?? [])
      .filter((port) => port.PublishedPort && port.PublishMode !== "host")
      .map((port) => ({
        owner: Spec.Name,
        port: `${port.TargetPort}/${port.Protocol ?? "tcp"}`,
        address: `*:${port.PublishedPort}`,
        reach: "Any client of any node",
      })),
  );
  const ofContainers = containers.flatMap(({ Names, Ports, NetworkSettings }): OpenPort[] => {
    const owner = splitName(Names[0] ?? "", "").name;
    if (NetworkSettings?.Networks?.host)
      return [{ owner, port: "all", address: "host network", reach: "Any client of this node" }];
    return (Ports ?? [])
      .filter((port) => port.PublicPort)
      .map(({ IP = "", PublicPort, PrivatePort, Type }) => ({
        owner,
        port: `${PrivatePort}/${Type}`,
        address: `${bracketed(IP)}:${PublicPort}`,
        reach: isWildcard(IP)
          ? "Any client of this node"
          : /^127\.|^::1$/.test(IP)
            ? "This node only"
            : `Any client of ${IP}`,
      }));
  });
  return [...ofServices, ...ofContainers];
}
