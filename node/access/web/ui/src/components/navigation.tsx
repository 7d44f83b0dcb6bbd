// The page's sections and its keys.
import { href } from "../model/routes";
import { dialog, openDialog } from "../state/overlays";
import { navigate } from "../state/router";
import { Dialog } from "./Dialog";
import type { IconName } from "./Icon";

/** `key` follows `g`. */
export const SECTIONS: { title: string; path: string; icon: IconName; key: string }[] = [
  { title: "Overview", path: "", icon: "overview", key: "o" },
  { title: "Stacks", path: "stacks", icon: "stack", key: "s" },
  { title: "Containers", path: "containers", icon: "container", key: "c" },
  { title: "Nodes", path: "nodes", icon: "node", key: "n" },
  { title: "Data", path: "data", icon: "folder", key: "d" },
  { title: "Logs", path: "logs", icon: "logs", key: "l" },
  { title: "Resources", path: "resources", icon: "resources", key: "r" },
  { title: "Activity", path: "activity", icon: "activity", key: "a" },
];

export const MODIFIER = /Mac|iPhone|iPad/.test(navigator.userAgent) ? "⌘" : "Ctrl";

export function Help() {
  const keys: [string, string[]][] = [
    ["Find an object or action", [MODIFIER, "K"]],
    ["Filter this screen", ["/"]],
    ["Next and previous row", ["j", "k"]],
    ["Open the row", ["Enter"]],
    ["Leave a terminal", ["Shift", "Esc"]],
    ...SECTIONS.map(({ title, key }): [string, string[]] => [`Go to ${title}`, ["g", key]]),
    ["This help", ["?"]],
  ];
  return (
    <Dialog title="Keyboard shortcuts">
      <div class="dialog-body">
        <dl class="shortcuts">
          {keys.map(([effect, names]) => (
            <div key={effect}>
              <dt>{effect}</dt>
              <dd>
                {names.map((name) => (
                  <kbd key={name}>{name}</kbd>
                ))}
              </dd>
            </div>
          ))}
        </dl>
        <a href="assets/licenses.txt" target="_blank" rel="noreferrer">
          Licences of the included packages
        </a>
      </div>
    </Dialog>
  );
}

function moveFocus(step: 1 | -1) {
  const rows = [...document.querySelectorAll<HTMLElement>("main [data-row]")];
  const at = rows.indexOf(document.activeElement as HTMLElement);
  const next = at < 0 ? rows.find((row) => row.getBoundingClientRect().top > 40) : rows[at + step];
  next?.focus({ preventScroll: true });
  next?.scrollIntoView({ block: "nearest", inline: "nearest" });
}

let previousKey = "";

export function handleKey(event: KeyboardEvent, openPalette: () => void) {
  const { key, target } = event;
  if (!(target instanceof HTMLElement) || target.closest(".terminal") || dialog.value || event.altKey) return;
  const section = previousKey === "g" && SECTIONS.find((one) => one.key === key);
  const filter = document.querySelector<HTMLElement>("main input[type=search]");
  const typing = target.matches("input:not([type=checkbox]), select, textarea");
  previousKey = typing ? "" : key;

  if (event.ctrlKey || event.metaKey) {
    if (key.toLowerCase() !== "k") return;
    openPalette();
  } else if (typing) {
    if (!target.matches("[type=search]") || (key !== "Enter" && key !== "ArrowDown")) return;
    moveFocus(1);
  } else if (section) navigate(href([section.path]));
  else if (key === "/") filter ? filter.focus() : openPalette();
  else if (key === "j" || key === "k") moveFocus(key === "j" ? 1 : -1);
  else if (key === "?") openDialog(<Help />);
  else return;
  event.preventDefault();
}
