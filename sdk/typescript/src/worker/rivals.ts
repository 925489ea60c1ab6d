// The unfinished runs of a worker, arranged so that a new push need not be compared with thousands of them.

import type { Push } from "./push";
import { marksOf, type Run } from "./run";

/** Up to this many runs, comparing with each costs less than an index of their messages. */
const MAX_UNINDEXED = 32;

/** The runs of one partition and ordering. */
class Group {
  readonly runs = new Set<Run>();
  /** A run stays listed under the messages that it has finished or given back. */
  #byMark: Map<string, Set<Run>> | undefined;

  add(run: Run): void {
    this.runs.add(run);
    const { ordering } = run.push;
    if (this.#byMark) {
      this.#index(run);
    } else if (this.runs.size > MAX_UNINDEXED && (ordering === "key" || ordering === "none")) {
      for (const each of this.runs) this.#index(each);
    }
  }

  delete(run: Run): void {
    this.runs.delete(run);
    if (this.runs.size < MAX_UNINDEXED / 2) this.#byMark = undefined;
    if (!this.#byMark) return;
    for (const mark of marksOf(run.push)) {
      const runs = this.#byMark.get(mark);
      if (runs?.delete(run) && runs.size === 0) this.#byMark.delete(mark);
    }
  }

  near(push: Push): ReadonlySet<Run> {
    if (!this.#byMark) return this.runs;
    const found = new Set<Run>();
    for (const mark of marksOf(push)) this.#byMark.get(mark)?.forEach((run) => found.add(run));
    return found;
  }

  #index(run: Run): void {
    this.#byMark ??= new Map();
    for (const mark of marksOf(run.push)) {
      const runs = this.#byMark.get(mark) ?? new Set();
      this.#byMark.set(mark, runs.add(run));
    }
  }
}

export class Rivals {
  /** By partition and ordering. */
  readonly #groups = new Map<number, Map<string, Group>>();

  add(run: Run): void {
    const { partition, ordering } = run.push;
    const groups = this.#groups.get(partition) ?? new Map<string, Group>();
    const group = groups.get(ordering) ?? new Group();
    this.#groups.set(partition, groups.set(ordering, group));
    group.add(run);
  }

  delete(run: Run): void {
    this.#groups.get(run.push.partition)?.get(run.push.ordering)?.delete(run);
  }

  /** Every run that can hold up the push, and perhaps others of its partition. */
  of(push: Push): Run[] {
    const found: Run[] = [];
    for (const [ordering, group] of this.#groups.get(push.partition) ?? []) {
      for (const run of ordering === push.ordering ? group.near(push) : group.runs) found.push(run);
    }
    return found;
  }
}
