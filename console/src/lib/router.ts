import { useLayoutEffect, useState } from "preact/hooks";
import { useWindowEvent } from "./events";

export interface Route {
  segments: string[];
  params: URLSearchParams;
}

export function navigate(path: string) {
  location.hash = path;
}

/** Replaces this page in the history, so that Back does not return to it and leave again. */
export function Redirect({ to }: { to: string }): null {
  useLayoutEffect(() => location.replace(`#${to}`), [to]);
  return null;
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export function useRoute(): Route {
  const [hash, setHash] = useState(location.hash);
  useWindowEvent("hashchange", () => setHash(location.hash));
  const [path = "", ...query] = hash.slice(1).split("?");
  return { segments: path.split("/").filter(Boolean).map(decode), params: new URLSearchParams(query.join("?")) };
}
