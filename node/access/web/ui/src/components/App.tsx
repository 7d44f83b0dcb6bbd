// The frame around the screens, and the choice of screen.
import { signal } from "@preact/signals";
import { Fragment } from "preact";
import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import type { Identity } from "../api/types";
import { href, sectionOf } from "../model/routes";
import { Overview } from "../screens/Overview";
import { SignedOut } from "../screens/SignedOut";
import { info, isStale, offlineSince } from "../state/cluster";
import { dialog, dismiss, notices, notify, openDialog } from "../state/overlays";
import { problems } from "../state/problems";
import { route } from "../state/router";
import { session, signOut } from "../state/session";
import { switchTheme } from "../state/theme";
import { Banners } from "./Banners";
import { Button, Callout, Loading, Text } from "./basics";
import { Icon, Logo, ToneIcon } from "./Icon";
import { Help, handleKey, MODIFIER, SECTIONS } from "./navigation";

const screens = signal<typeof import("../lazy/screens") | "failed" | undefined>(undefined);

async function loadScreens() {
  screens.value ??= await import("../lazy/screens").catch(() => "failed" as const);
  return screens.value;
}

const NOT_LOADED = "Could not load this part of the page. Check the connection, and reload.";

async function openPalette() {
  const loaded = await loadScreens();
  if (loaded === "failed") notify("bad", NOT_LOADED);
  else openDialog(<loaded.Palette />);
}

function Screen({ path }: { path: string[] }) {
  if (path.length === 0) return <Overview />;
  const loaded = screens.value;
  if (loaded) return loaded === "failed" ? <Callout tone="bad" title={NOT_LOADED} /> : <loaded.Screen path={path} />;
  void loadScreens();
  return <Loading rows={8} />;
}

/** Keeps the navigation usable if a screen fails on data that it does not expect. */
function GuardedScreen({ path }: { path: string[] }) {
  const [error] = useErrorBoundary((thrown) => console.error(thrown));
  if (!error) return <Screen path={path} />;
  return (
    <Callout tone="bad" title="Could not draw this screen.">
      <Text>{String(error)}</Text>
    </Callout>
  );
}

function Main() {
  const { path } = route.value;
  const address = href(path);
  const main = useRef<HTMLElement>(null);
  const shown = useRef(address);
  useLayoutEffect(() => {
    if (shown.current === address) return;
    shown.current = address;
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [address]);
  return (
    <main ref={main} tabIndex={-1}>
      <Banners />
      <GuardedScreen key={address} path={path} />
    </main>
  );
}

function Sidebar({ identity }: { identity: Identity }) {
  const current = sectionOf(route.value);
  const trouble = problems.value.length;
  const live = info.value && offlineSince.value === undefined;
  return (
    <header class="sidebar">
      <button type="button" class="skip button" onClick={() => document.querySelector("main")?.focus()}>
        Skip to content
      </button>
      <a class="brand" href="#/">
        <Logo />
        Shoal
      </a>
      <button type="button" class="find" onClick={openPalette}>
        <Icon name="search" />
        <span>Find</span>
        <kbd>{MODIFIER} K</kbd>
      </button>
      <nav aria-label="Sections">
        {SECTIONS.map(({ title, path, icon }) => (
          <a key={path} href={href([path])} aria-current={path === current ? "page" : undefined}>
            <Icon name={icon} />
            <span class="nav-title">{title}</span>
            {!path && trouble > 0 && (
              <span class="badge">
                {trouble}
                <span class="hidden"> problems</span>
              </span>
            )}
          </a>
        ))}
      </nav>
      <div class="session">
        <p class={`connection ${live ? "live" : ""}`}>
          <i />
          {live ? <Text>{`Live from ${info.value?.Name}`}</Text> : "Connecting…"}
        </p>
        <p class="who" title={identity.Stacks?.length ? `Stacks: ${identity.Stacks.join(", ")}` : undefined}>
          <Icon name="user" />
          <Text>{`${identity.User} · ${identity.Role}`}</Text>
        </p>
        <div class="tools">
          <Button icon="theme" label="Switch theme" onClick={switchTheme} />
          <Button icon="help" label="Keyboard shortcuts" onClick={() => openDialog(<Help />)} />
          <Button icon="drain" label="Sign out" onClick={signOut} />
        </div>
      </div>
    </header>
  );
}

function Overlays() {
  // A new key for each dialog, so that none inherits the state of the one before.
  const opened = useRef({ content: dialog.value, key: 0 });
  if (opened.current.content !== dialog.value) opened.current = { content: dialog.value, key: opened.current.key + 1 };
  return (
    <>
      <Fragment key={opened.current.key}>{dialog.value}</Fragment>
      <section class="notices" aria-label="Notices" aria-live="polite">
        {notices.value.map(({ id, tone, text }) => (
          <div key={id} class="notice">
            <ToneIcon tone={tone} />
            <Text class="lines">{text}</Text>
            <Button icon="close" label="Dismiss" onClick={() => dismiss(id)} />
          </div>
        ))}
      </section>
    </>
  );
}

function Shell({ identity }: { identity: Identity }) {
  useEffect(() => {
    const listener = (event: KeyboardEvent) => handleKey(event, openPalette);
    addEventListener("keydown", listener);
    // The other screens arrive before the first click.
    for (const type of ["pointermove", "keydown"]) addEventListener(type, loadScreens, { once: true });
    return () => removeEventListener("keydown", listener);
  }, []);
  return (
    <div class={isStale.value ? "shell stale" : "shell"}>
      <Sidebar identity={identity} />
      <Main />
      <Overlays />
    </div>
  );
}

export function App() {
  const current = session.value;
  if (current.state === "starting") return null;
  return current.state === "active" ? <Shell identity={current.identity} /> : <SignedOut {...current} />;
}
