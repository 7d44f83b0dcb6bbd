// Everything but the Overview. This module is loaded when the user first moves or leaves that screen.
import { NotFound } from "../components/layout";
import { Activity } from "../screens/Activity";
import { ContainerScreen } from "../screens/Container";
import { Containers } from "../screens/Containers";
import { Data, Versions } from "../screens/Data";
import { Files } from "../screens/Files";
import { Inspect } from "../screens/Inspect";
import { Logs } from "../screens/Logs";
import { NodeScreen } from "../screens/Node";
import { Nodes } from "../screens/Nodes";
import { Resources } from "../screens/Resources";
import { ServiceScreen } from "../screens/Service";
import { Stack, Stacks } from "../screens/Stacks";

export { Palette } from "../components/Palette";

export function Screen({ path: [section = "", name, view] }: { path: string[] }) {
  switch (section) {
    case "stacks":
      return name ? <Stack name={name} /> : <Stacks />;
    case "services":
      return name ? <ServiceScreen name={name} /> : <Stacks />;
    case "containers":
      return name ? <ContainerScreen id={name} terminal={view === "terminal"} /> : <Containers />;
    case "nodes":
      return name ? <NodeScreen name={name} /> : <Nodes />;
    case "data":
      return name ? <Versions name={name} /> : <Data />;
    case "logs":
      return <Logs />;
    case "resources":
      return <Resources kind={name} />;
    case "activity":
      return <Activity />;
    case "inspect":
      return <Inspect kind={name} name={view} />;
    case "files":
      return <Files />;
    default:
      return <NotFound kind="page" name={section} />;
  }
}
