// The text of a log line: with its colours, links and search results, or folded if it is JSON.
import { type Range, toSpans } from "../../logs/ansi";
import { type Line, parseStructured } from "../../logs/parse";
import { visible } from "../../model/text";

/** A row draws this much; the rest is in the line's details. */
const ROW_CHARS_MAX = 1000;

export function Styled({ raw, marks }: { raw: string; marks?: Range[] }) {
  return (
    <bdi dir="ltr">
      {toSpans(raw, marks).map(({ text, style, marked, url }, index) => {
        const content = marked ? <mark>{text}</mark> : text;
        return url ? (
          <a key={index} class={style} href={url} target="_blank" rel="noreferrer" tabIndex={-1}>
            {content}
          </a>
        ) : (
          <span key={index} class={style}>
            {content}
          </span>
        );
      })}
    </bdi>
  );
}

const levelColour = (level: string) =>
  /^(err|fatal|crit|panic)/i.test(level) ? "c1" : /^warn/i.test(level) ? "c3" : "c6";

/** A line with search results is not folded, so that they show where they matched. */
export function LogText({ line, marks }: { line: Line; marks?: Range[] }) {
  const folded = !marks && parseStructured(line.text);
  if (!folded) return <Styled raw={line.raw.slice(0, ROW_CHARS_MAX)} marks={marks} />;
  const flat = (text: string) => visible(text.slice(0, 300)).replaceAll("\n", "␊");
  return (
    <bdi dir="ltr">
      <span class="dim">{"{…} "}</span>
      {folded.level && <span class={`bold ${levelColour(folded.level)}`}>{flat(folded.level).toUpperCase()} </span>}
      {flat(folded.message)}
      {folded.fields.slice(0, 12).map(([name, value]) => (
        <span key={name}>
          <span class="dim"> {flat(name)}=</span>
          {flat(value)}
        </span>
      ))}
    </bdi>
  );
}
