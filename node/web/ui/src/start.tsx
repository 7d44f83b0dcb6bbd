import { effect } from "@preact/signals";
import { render } from "preact";
import { App } from "./components/App";
import { seed, settled, startSync } from "./state/cluster";
import { signIn } from "./state/session";

/** A nearby node's lists arrive sooner. Drawing placeholders meanwhile would flash, and would delay the requests. */
const PLACEHOLDER_DELAY_MS = 200;
/** A hidden tab gets no frame. */
const FRAME_WAIT_MS = 200;

const nextFrameDrawn = () =>
  new Promise<void>((resolve) => {
    setTimeout(resolve, FRAME_WAIT_MS);
    requestAnimationFrame(() => setTimeout(resolve));
  });

const worthDrawing = new Promise<void>((resolve) => {
  setTimeout(resolve, PLACEHOLDER_DELAY_MS);
  void signIn(seed).then(async (signedIn) => {
    if (!signedIn) return resolve();
    effect(() => void (settled.value && resolve()));
    // If the login has brought the first view, more requests would only delay it.
    if (settled.value) await nextFrameDrawn();
    await startSync();
  });
});
void worthDrawing.then(() => {
  document.getElementById("fonts")?.remove();
  render(<App />, document.body);
});
