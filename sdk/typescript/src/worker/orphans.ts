// Jobs that have lost their stream or their owner. They keep running, and are named to every broker that the worker is attached to.

import { type Outcome, outcomesOf } from "./history";
import type { Lane } from "./lane";
import { attemptAt, type NamedJob, type Push, type Result } from "./push";
import type { Run } from "./run";
import type { Unconfirmed } from "./unconfirmed";

const KEEP_RESULT_MS = 600_000;
/** More than a worker has slots, and few enough for a registration. Beyond it the names of finished jobs are forgotten. */
const MAX_JOBS = 12_000;

interface Orphan {
  readonly job: Omit<NamedJob, "runningMs" | "hasEnded">;
  readonly since: number;
  /** Set while it runs. */
  run: Run | undefined;
  finished: { result: Result; outcomes: readonly Outcome[]; at: number } | undefined;
}

export class Orphans {
  readonly #lanes: ReadonlySet<Lane>;
  readonly #unconfirmed: Unconfirmed;
  readonly #orphans = new Map<number, Orphan>();
  readonly #running = new Map<Run, Orphan>();
  #lastId = 0;

  constructor(lanes: ReadonlySet<Lane>, unconfirmed: Unconfirmed) {
    this.#lanes = lanes;
    this.#unconfirmed = unconfirmed;
  }

  get hasRunning(): boolean {
    return this.#running.size > 0;
  }

  /** The jobs for a new stream's registration. */
  names(time: number): NamedJob[] {
    return this.#current(time).map((orphan) => nameOf(orphan, time));
  }

  /** Tells a new stream the results, and the jobs that its registration did not have. */
  introduce(lane: Lane, registered: readonly NamedJob[], time: number): void {
    const ids = new Set(registered.map((job) => job.id));
    for (const orphan of this.#current(time)) {
      if (!ids.delete(orphan.job.id)) lane.name(nameOf(orphan, time));
      answer(orphan, lane, time);
    }
    // The broker must not wait for a job that was forgotten while it was being registered.
    for (const id of ids) lane.report({ id, consumed: 0, kept: 0 });
  }

  /** A run that has already ended comes with its result. */
  add(run: Run, time: number, result?: Result): void {
    this.#lastId -= 1;
    const { partition, epoch, attempt } = run.push;
    const job = { id: this.#lastId, partition, epoch, ids: run.heldIds(), attempt: attemptAt(attempt, run.reported) };
    const orphan = { job, since: run.since, run, finished: undefined };
    this.#orphans.set(job.id, orphan);
    this.#running.set(run, orphan);
    for (const [id, { finished }] of this.#orphans) {
      if (this.#orphans.size <= MAX_JOBS) break;
      if (finished) this.#orphans.delete(id);
    }
    for (const lane of this.#lanes) lane.name({ ...nameOf(orphan, time), hasEnded: result !== undefined });
    if (result) this.finish(run, result, time);
  }

  finish(run: Run, result: Result, time: number): void {
    const orphan = this.#running.get(run);
    if (!orphan) return;
    this.#running.delete(run);
    orphan.run = undefined;
    orphan.finished = { result: { ...result, id: orphan.job.id }, outcomes: outcomesOf(run.push, run.reported, result), at: time };
    // The result may outlast its name.
    this.#unconfirmed.keep(orphan.finished.outcomes, time);
    for (const lane of this.#lanes) answer(orphan, lane, time);
  }

  /** A broker forgets a job that has moved, although its partition may come back. */
  nameAgain(lane: Lane, id: number, time: number): void {
    const orphan = this.#orphans.get(id);
    if (!orphan) return;
    lane.name(nameOf(orphan, time));
    answer(orphan, lane, time);
  }

  /** Forgets a job, and returns its run if that has not finished. */
  withdraw(id: number, cancelledBy?: Lane): Run | undefined {
    const run = this.#orphans.get(id)?.run;
    if (run) this.#running.delete(run);
    this.#orphans.delete(id);
    for (const lane of this.#lanes) {
      if (run && lane !== cancelledBy) lane.report({ id, consumed: 0, kept: 0 });
    }
    return run;
  }

  /** A push shows that its partition's owner has the results. Returns the running jobs that it repeats, which that owner has not adopted. */
  supersededBy(push: Push): Run[] {
    const repeated: Run[] = [];
    for (const { job, run } of this.#orphans.values()) {
      if (job.partition !== push.partition || (run && !job.ids.some((id) => push.ids.includes(id)))) continue;
      this.withdraw(job.id);
      if (run) repeated.push(run);
    }
    return repeated;
  }

  #current(time: number): Orphan[] {
    for (const [id, { finished }] of this.#orphans) {
      if (finished && time - finished.at >= KEEP_RESULT_MS) this.#orphans.delete(id);
    }
    return [...this.#orphans.values()];
  }
}

function answer({ finished }: Orphan, lane: Lane, time: number): void {
  if (finished) lane.answer(finished.result, finished.outcomes, time);
}

function nameOf(orphan: Orphan, time: number): NamedJob {
  return { ...orphan.job, hasEnded: orphan.finished !== undefined, runningMs: Math.round((orphan.finished?.at ?? time) - orphan.since) };
}
