/** Each view has its own URL: `#/topics/orders?tab=settings`. */
import { useEffect, useState } from "preact/hooks";

/** The parameters of a view. Empty ones are left out of the URL. */
export type Params = Record<string, string | undefined>;

/** The view in the address bar. */
export interface Route {
  path: string[];
  params: Params;
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function currentRoute(): Route {
  const [path = "", ...query] = location.hash.slice(1).split("?");
  const params = Object.fromEntries(new URLSearchParams(query.join("?")));
  return { path: path.split("/").filter(Boolean).map(decode), params };
}

/** The link to a view. */
export function href(path: string[], params: Params = {}): string {
  const query = new URLSearchParams(Object.entries(params).filter((pair): pair is [string, string] => !!pair[1]));
  return `#/${path.map(encodeURIComponent).join("/")}${query.size > 0 ? `?${query}` : ""}`;
}

/** The link to the current view with some other parameters. */
export function hrefWith(changes: Params): string {
  const { path, params } = currentRoute();
  return href(path, { ...params, ...changes });
}

/** Changes parameters of the current view, without a new entry in the browser's history. */
export function setParams(changes: Params): void {
  location.replace(hrefWith(changes));
}

/** The current view. The component is drawn again when it changes. */
export function useRoute(): Route {
  const [route, setRoute] = useState(currentRoute);
  useEffect(() => {
    const update = (): void => setRoute(currentRoute());
    addEventListener("hashchange", update);
    update();
    return () => removeEventListener("hashchange", update);
  }, []);
  return route;
}
