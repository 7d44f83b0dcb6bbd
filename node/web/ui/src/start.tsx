import { effect } from "@preact/signals";
import { render } from "preact";
import { App } from "./components/App";
import { settled, startSync } from "./state/cluster";
import { signIn } from "./state/session";

/** A nearby node's lists arrive sooner. Drawing placeholders meanwhile would flash, and would delay the requests. */
const PLACEHOLDER_DELAY_MS = 200;

const worthDrawing = new Promise<void>((resolve) => {
  setTimeout(resolve, PLACEHOLDER_DELAY_MS);
  effect(() => void (settled.value && resolve()));
  void signIn().then((signedIn) => (signedIn ? startSync() : resolve()));
});
void worthDrawing.then(() => render(<App />, document.body));
