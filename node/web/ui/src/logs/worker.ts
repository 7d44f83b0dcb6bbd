// Runs searches off the page's thread, where an expression that backtracks without end can be stopped.
import type { Range } from "./ansi";

const MARKS_MAX = 20;

export interface SearchRequest {
  pattern: RegExp;
  texts: string[];
}

/** The index of each matching text, and where it matches. */
export type SearchResponse = [index: number, marks: Range[]][];

addEventListener("message", ({ data: { pattern, texts } }: MessageEvent<SearchRequest>) => {
  const response: SearchResponse = [];
  texts.forEach((text, index) => {
    if (text.search(pattern) < 0) return;
    const marks: Range[] = [];
    for (const match of text.matchAll(pattern)) {
      if (marks.push([match.index, match.index + match[0].length]) === MARKS_MAX) break;
    }
    response.push([index, marks]);
  });
  postMessage(response);
});
