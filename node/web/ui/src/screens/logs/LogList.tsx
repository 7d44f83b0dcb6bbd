// The scrolling list of log lines. It follows the end until the user scrolls away from it.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button, Text } from "../../components/basics";
import { useVisibleRows } from "../../components/Table";
import { type Line, parseStructured } from "../../logs/parse";
import type { Search } from "../../logs/search";
import { clock, dateTime } from "../../model/format";
import { LogText, Styled } from "./LogLine";

/** As `.log-line` in the style sheet. */
const LINE_HEIGHT = 22;

export interface Origin {
  name: string;
  node: string;
  colour: string;
}

interface Props {
  lines: readonly Line[];
  search: Search;
  originOf(line: Line): Origin;
  following: boolean;
  pause(): void;
  /** Shown above the first line. */
  children: ComponentChildren;
}

function Details({ line, origin, close }: { line: Line; origin: Origin; close(): void }) {
  const json = parseStructured(line.text)?.value;
  const about = [dateTime(Date.parse(line.stamp)), origin.name, origin.node, line.stderr ? "stderr" : "stdout"];
  return (
    <section class="log-details" aria-label="Selected line">
      <header>
        <Text class="muted">{about.filter(Boolean).join(" · ")}</Text>
        <Button icon="close" label="Close the line" onClick={close} />
      </header>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls. */}
      <pre tabIndex={0}>
        <Styled raw={json ? JSON.stringify(json, null, 2) : line.raw} />
      </pre>
    </section>
  );
}

export function LogList({ lines, search, originOf, following, pause, children }: Props) {
  const scroller = useRef<HTMLDivElement>(null);
  const list = useRef<HTMLDivElement>(null);
  const [selected, setSelected] = useState<Line>();
  const select = (line?: Line) => {
    setSelected(line);
    if (line && following) pause();
  };
  const inView = useVisibleRows(list, lines.length, LINE_HEIGHT);
  const [start, end] = following ? [Math.max(0, lines.length - (inView[1] - inView[0])), lines.length] : inView;

  // When earlier lines arrive or a filter changes, the first line in view stays where it is.
  const before = useRef({ lines, scrollTop: 0 });
  useLayoutEffect(() => {
    const element = scroller.current;
    if (!element) return;
    if (following) element.scrollTop = element.scrollHeight;
    else {
      const index = Math.floor(before.current.scrollTop / LINE_HEIGHT);
      const stamp = before.current.lines[index]?.stamp ?? "";
      const moved = lines.findIndex((line) => line.stamp >= stamp);
      if (before.current.lines !== lines && moved >= 0)
        element.scrollTop = before.current.scrollTop + (moved - index) * LINE_HEIGHT;
    }
    before.current = { lines, scrollTop: element.scrollTop };
  }, [lines, following]);

  const onScroll = ({ currentTarget: { scrollTop, scrollHeight, clientHeight } }: { currentTarget: HTMLElement }) => {
    const movedUp = scrollTop < before.current.scrollTop && scrollHeight - scrollTop - clientHeight > LINE_HEIGHT;
    before.current.scrollTop = scrollTop;
    if (following && movedUp) pause();
  };

  return (
    <>
      <div
        class="log"
        ref={scroller}
        role="log"
        aria-label="Log lines"
        aria-live="off"
        // biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls.
        tabIndex={0}
        onScroll={onScroll}
      >
        {children}
        <div
          ref={list}
          class="log-lines"
          style={{ height: `${lines.length * LINE_HEIGHT}px`, paddingTop: `${start * LINE_HEIGHT}px` }}
        >
          {lines.slice(start, end).map((line) => {
            const origin = originOf(line);
            return (
              <div key={line.id} class={`log-line ${line === selected ? "selected" : ""}`}>
                <button
                  type="button"
                  data-row
                  tabIndex={-1}
                  title="Show the whole line"
                  onClick={() => select(line === selected ? undefined : line)}
                >
                  {clock(Date.parse(line.stamp), true)}
                </button>
                <span class="log-origin" style={{ borderColor: origin.colour }}>
                  <Text>{origin.name}</Text>
                  <Text class="log-node">{origin.node}</Text>
                </span>
                {/* biome-ignore lint/a11y: the keyboard uses the button. */}
                <span class="log-text" onClick={() => getSelection()?.toString() || select(line)}>
                  <LogText line={line} marks={search.marks(line)} />
                </span>
              </div>
            );
          })}
        </div>
      </div>
      {selected && <Details line={selected} origin={originOf(selected)} close={() => select(undefined)} />}
    </>
  );
}
