import type { Worker } from "../api/parts";

/** A worker process. Its figures include the tasks that have slots of their own. */
export interface Process {
  name: string;
  slots: number;
  running: number;
  /** Absent if the status lists only own slots. */
  main: Worker | undefined;
  ownSlots: Worker[];
}

export function byProcess(workers: Worker[]): Process[] {
  const processes = new Map<string, Process>();
  for (const worker of workers) {
    const id = worker.process ?? worker.name;
    const process = processes.get(id) ?? { name: worker.name, slots: 0, running: 0, main: undefined, ownSlots: [] };
    processes.set(id, process);
    process.slots += worker.slots;
    process.running += worker.running;
    if (worker.own_slots) {
      process.ownSlots.push(worker);
    } else {
      process.name = worker.name;
      process.main = worker;
    }
  }
  return [...processes.values()];
}
