// What the adapter reads and prints, and its scripted handler.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Busy, type HandlerContext, HQueueError, type JobStatus, type Message, Reject, type Sent } from "hqueue-sdk";

const BROKER_CODES = "INVALID NOT_FOUND EXISTS WRONG_STATE TOO_LARGE OFFLINE NO_SPACE BUSY FAILED UNAUTHENTICATED FORBIDDEN".split(" ");
const POLL_MS = 20;

const handled = new Map<string, number>();

export async function* input(): AsyncGenerator<string[]> {
  for await (const line of createInterface({ input: process.stdin })) yield line.split(" ");
}

export function say(...words: (string | number | undefined)[]): void {
  process.stdout.write(`${words.map((word) => word ?? "-").join(" ")}\n`);
}

export function exit(status: number): void {
  process.stdout.write("", () => process.exit(status));
}

export function code(error: unknown): string {
  return error instanceof HQueueError && BROKER_CODES.includes(error.code) ? error.code : "CLIENT";
}

export function fatal(error: unknown): void {
  console.error(String(error));
  say("fatal", error instanceof HQueueError && error.code === "HUNG" ? "HUNG" : code(error));
  exit(1);
}

/** Splits each word NAME=VALUE. */
export function pairs(words: string[]): [string, string][] {
  return words.map((word) => [word.slice(0, word.indexOf("=")), word.slice(word.indexOf("=") + 1)]);
}

/** Collects the words header=NAME=VALUE. */
export function headersOf(words: string[]): Record<string, string> {
  const options = pairs(words).filter(([name]) => name === "header");
  return Object.fromEntries(pairs(options.map(([, header]) => header)));
}

export function statusText(status: JobStatus): string {
  const times = [status.startedAt, status.finishedAt, status.dueAt].map((time) => time?.getTime());
  const words = [status.state, status.reason, status.attempts, ...times, status.worker?.replaceAll(" ", "_"), status.error];
  return words.map((word) => word ?? "-").join(" ");
}

export function report(value: string, sent: Sent): void {
  sent.receipt.then(
    (receipt) => say("ok", value, receipt.partition, receipt.id),
    (error) => say("error", value, code(error)),
  );
}

export function handle(message: Message, context: HandlerContext): Promise<void> {
  return runScript(message.text(), message, context);
}

export async function runScript(value: string, message: Message, { signal, stopping }: HandlerContext): Promise<void> {
  say("begin", value, message.partition, message.id, message.key, message.attempt);
  const [name, ...steps] = value.split("/");
  const count = handled.get(value) ?? 0;
  handled.set(value, count + 1);
  const [, step, number] = /^([a-z]*)(.*)$/.exec(steps[count] ?? "") ?? [];
  if (step === "last") say("last-attempt", value, String(message.isLastAttempt));
  if (step === "fail" || step === "last") throw new Error(`failed ${name}`);
  if (step === "reject") throw new Reject(`rejected ${name}`);
  if (step === "busy") throw new Busy(`busy ${name}`, { retryAfterMs: number ? Number(number) : undefined });
  if (step === "show") say("may-have-run", value, String(message.mayHaveRun));
  if (step === "id") say("job-id", value, message.jobId);
  if (step === "sleep") await sleep(Number(number));
  while ((step === "until" || step === "hang") && !existsSync(join(process.env.GATES ?? "", number))) {
    if (step === "until" && (signal.aborted || stopping.aborted)) {
      say(signal.aborted ? "abandoned" : "stopping", value);
      throw new Busy();
    }
    await sleep(POLL_MS);
  }
  say("done", value);
}
