import { queryString, type Query } from "../lib/paths";

const TOKEN_KEY = "hqueue.token";
const READ_TIMEOUT_MS = 30_000;

/** Dispatched on `window` when the broker rejects the token. */
export const UNAUTHENTICATED = "hqueue:unauthenticated";

export class ApiError extends Error {
  /** `status` is 0 if there was no response. */
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message);
  }
}

export const hasStatus = (error: unknown, status: number) => error instanceof ApiError && error.status === status;
export const toError = (error: unknown) => (error instanceof Error ? error : new Error(String(error)));

/** The token lasts as long as the browser tab. */
export const token = {
  get: () => sessionStorage.getItem(TOKEN_KEY),
  set: (value: string) => sessionStorage.setItem(TOKEN_KEY, value),
  clear: () => sessionStorage.removeItem(TOKEN_KEY),
};

/** Someone who has filled in a form has no use for a position in the JSON body, or for an example of one. */
const forForm = (detail: string) => detail.replace(/^invalid body: `(.+?)`(: .*) at line \d+ column \d+.*/, "Invalid $1$2");

async function request<T>(path: string, init: RequestInit): Promise<T> {
  const headers = new Headers(init.headers);
  const bearer = token.get();
  if (bearer) headers.set("Authorization", `Bearer ${bearer}`);
  let response, text;
  try {
    // A relative URL, so that the console works under a reverse proxy's path prefix.
    response = await fetch(`api/v1${path}`, { ...init, headers, cache: "no-store" });
    text = await response.text();
  } catch {
    throw new ApiError("The broker is not responding.", 0);
  }
  if (response.ok) return (text ? JSON.parse(text) : undefined) as T;
  if (response.status === 401 && bearer === token.get()) dispatchEvent(new Event(UNAUTHENTICATED));
  const isProblem = response.headers.get("Content-Type")?.startsWith("application/problem+json");
  throw new ApiError(
    isProblem ? forForm((JSON.parse(text) as { detail: string }).detail) : `HTTP status ${response.status}`,
    response.status,
  );
}

export const get = <T>(path: string, query: Query = {}) =>
  request<T>(path + queryString(query), { signal: AbortSignal.timeout(READ_TIMEOUT_MS) });

export const send = <T = void>(method: "POST" | "PATCH" | "DELETE", path: string, body?: object) =>
  request<T>(path, { method, body: JSON.stringify(body), headers: { "Content-Type": "application/json" } });
