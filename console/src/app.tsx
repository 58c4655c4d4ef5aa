/** The frame of the console: navigation, login and the choice of the view. */
import { type JSX, render } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { DescribeCallerResponse } from "../gen/access_pb.js";
import { LOGIN_NEEDED, toFailure } from "./api.js";
import { useLoad } from "./load.js";
import { Caller, useIsSuperUser } from "./rights.js";
import { href, type Route, useRoute } from "./route.js";
import { describeCaller, logOut, storage, whyEnded } from "./session.js";
import { Icon, type IconName } from "./ui/icon.js";
import { Empty, Loaded, Name, Page } from "./ui/parts.js";
import { Toasts, toast } from "./ui/toast.js";
import { Access } from "./views/access.js";
import { Brokers } from "./views/brokers.js";
import { Group } from "./views/group.js";
import { Groups } from "./views/groups.js";
import { Login } from "./views/login.js";
import { Mirrors } from "./views/mirrors.js";
import { Overview } from "./views/overview.js";
import { Queue } from "./views/queue.js";
import { Queues } from "./views/queues.js";
import { Subject } from "./views/subject.js";
import { SchemaById, Subjects } from "./views/subjects.js";
import { Topic } from "./views/topic.js";
import { Topics } from "./views/topics.js";
import { Transactions } from "./views/transactions.js";

const SECTIONS: [title: string, path: string, icon: IconName][] = [
  ["Overview", "", "overview"],
  ["Topics", "topics", "topics"],
  ["Groups", "groups", "groups"],
  ["Queues", "queues", "queues"],
  ["Schemas", "schemas", "schemas"],
  ["Brokers", "brokers", "brokers"],
  ["Transactions", "transactions", "transactions"],
  ["Mirrors", "mirrors", "mirrors"],
  ["Access", "access", "access"],
];
const THEME_KEY = "thalweg-theme";

function View({ path: [section = "", name], params }: Route): JSX.Element {
  switch (section) {
    case "":
      return <Overview />;
    case "topics":
      return name === undefined ? <Topics params={params} /> : <Topic key={name} name={name} params={params} />;
    case "groups":
      return name === undefined ? <Groups params={params} /> : <Group key={name} id={name} />;
    case "queues":
      return name === undefined ? <Queues params={params} /> : <Queue key={name} id={name} params={params} />;
    case "schemas":
      if (name !== undefined) return <Subject key={name} name={name} params={params} />;
      return /^\d{1,10}$/.test(params.id ?? "") ? <SchemaById id={Number(params.id)} /> : <Subjects params={params} />;
    case "brokers":
      return <Brokers />;
    case "transactions":
      return <Transactions />;
    case "mirrors":
      return <Mirrors name={name} />;
    case "access":
      return <Access params={params} />;
    default:
      return (
        <Page title="Not found">
          <Empty title="The console has no such view.">
            <a href={href([])}>Go to the overview</a>
          </Empty>
        </Page>
      );
  }
}

/** Changes between dark and light. Back at the system's choice, the console follows the system again. */
function switchTheme(): void {
  const ofSystem = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (document.documentElement.dataset.theme || ofSystem) === "dark" ? "light" : "dark";
  document.documentElement.dataset.theme = next === ofSystem ? "" : next;
  storage()?.setItem(THEME_KEY, document.documentElement.dataset.theme);
}

function Sidebar({ section, caller }: { section: string; caller?: DescribeCallerResponse }): JSX.Element {
  const leave = (): Promise<void> =>
    logOut().then(
      () => location.reload(),
      (error) => toast(toFailure(error).message),
    );
  const isSuperUser = useIsSuperUser();
  const sections = SECTIONS.filter(([, path]) => isSuperUser || path !== "mirrors");
  return (
    <header class="sidebar">
      <a class="brand" href={href([])}>
        <img src="icon.svg" alt="" width="26" height="26" /> Thalweg
      </a>
      <nav aria-label="Main">
        {sections.map(([title, path, icon]) => (
          <a key={path} class="section" href={href([path])} aria-current={path === section ? "page" : undefined}>
            <Icon name={icon} /> {title}
          </a>
        ))}
      </nav>
      <div class="account">
        {caller?.principal && (
          <>
            <span class="who">
              <Name text={caller.principal} />
            </span>
            <button type="button" class="small" onClick={leave}>
              Log out
            </button>
          </>
        )}
        <button
          type="button"
          class="small"
          aria-label="Switch between dark and light"
          title="Dark or light"
          onClick={switchTheme}
        >
          <Icon name="theme" />
        </button>
      </div>
    </header>
  );
}

function focusSearch(event: KeyboardEvent): void {
  const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
  const search = document.querySelector<HTMLElement>("input[type=search]");
  if (event.key === "/" && !isTyping && search) {
    event.preventDefault();
    search.focus();
  }
}

function App(): JSX.Element {
  const route = useRoute();
  // The broker's message, once it has asked for a login.
  const [refusal, setRefusal] = useState<string>();
  const caller = useLoad("caller", describeCaller, 0);
  const main = useRef<HTMLElement>(null);
  const path = href(route.path);
  const lastPath = useRef(path);
  useEffect(() => {
    addEventListener(LOGIN_NEEDED, (event) => setRefusal((first) => first ?? (event as CustomEvent<string>).detail));
    addEventListener("keydown", focusSearch);
  }, []);
  useEffect(() => {
    // The keyboard goes on in the new view, unless that has placed the focus itself.
    if (lastPath.current !== path && !main.current?.contains(document.activeElement)) main.current?.focus();
    if (lastPath.current !== path) scrollTo(0, 0);
    lastPath.current = path;
  }, [path]);
  if (refusal !== undefined) return <Login ended={whyEnded(refusal, !!caller.value?.principal)} />;
  if (route.path[0] === "login") return <Login ended="" />;
  return (
    <Caller.Provider value={caller.value}>
      <button type="button" class="skip" onClick={() => main.current?.focus()}>
        Skip to the content
      </button>
      <Sidebar section={route.path[0] ?? ""} caller={caller.value} />
      <main ref={main} tabIndex={-1}>
        <Loaded from={caller}>{() => <View {...route} />}</Loaded>
        <Toasts />
      </main>
    </Caller.Provider>
  );
}

document.documentElement.dataset.theme = storage()?.getItem(THEME_KEY) ?? "";
render(<App />, document.getElementById("app") ?? document.body);
