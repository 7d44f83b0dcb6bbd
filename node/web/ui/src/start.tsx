import { render } from "preact";
import { App } from "./components/App";
import { startSync } from "./state/cluster";
import { signIn } from "./state/session";

render(<App />, document.body);
void signIn().then((signedIn) => (signedIn ? startSync() : undefined));
