// Starts the process's one stream thread. It keeps the heartbeats going while a handler blocks the application's event loop.

import { Worker as Thread } from "node:worker_threads";
import { describe, HQueueError } from "../errors";
import type { Hiring } from "./mail";

/** The bundled `thread.ts`, inserted by the build. A separate file would get lost when the application is bundled. */
declare const THREAD_SOURCE: string;

type OnCrash = (error: HQueueError) => void;

let current: { thread: Thread; workers: Set<OnCrash> } | undefined;

function startThread(): NonNullable<typeof current> {
  // The application's preloads and loaders, such as tracers, have no business in this thread.
  const thread = new Thread(THREAD_SOURCE, { eval: true, name: "hqueue", execArgv: [], env: { ...process.env, NODE_OPTIONS: "" } });
  const started = { thread, workers: new Set<OnCrash>() };
  const crash = (cause: unknown) => {
    if (current === started) current = undefined;
    for (const onCrash of started.workers) onCrash(new HQueueError("INTERNAL", `the SDK's thread failed: ${describe(cause)}`, { cause }));
  };
  thread.on("error", crash);
  thread.on("exit", crash);
  return started;
}

/** Adds a worker to the thread, and returns the function that removes it. The thread ends with its last worker. */
export function hire(hiring: Hiring, onCrash: OnCrash): () => void {
  const host = (current ??= startThread());
  host.workers.add(onCrash);
  host.thread.postMessage(hiring, [hiring.port]);
  return () => {
    host.workers.delete(onCrash);
    if (host.workers.size > 0) return;
    if (current === host) current = undefined;
    void host.thread.terminate();
  };
}
