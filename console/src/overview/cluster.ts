import { createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import { get } from "../api/client";
import { POLL_MS, useLoader, type Resource } from "../api/resource";
import type { Overview, QueueOverview, StatusProblem } from "../api/types";
import { TrafficHistory, type Traffic } from "./history";

export type QueueRow = QueueOverview & { traffic: Traffic[]; worstProblem?: StatusProblem };

export type ClusterState = Omit<Overview, "queues"> & { queues: QueueRow[]; traffic: Traffic[] };

export const Cluster = createContext<Resource<ClusterState>>({});
export const useCluster = () => useContext(Cluster);

/** Runs on every page, so that the charts keep their history while the user navigates. */
export function useClusterPolling(): Resource<ClusterState> {
  const [history] = useState(() => new TrafficHistory());
  const load = async (signal: AbortSignal) => {
    const overview = await get<Overview>("/overview");
    if (!signal.aborted) history.record(overview);
    const worst = new Map(overview.problems.toReversed().map((problem) => [problem.queue, problem]));
    const queues = overview.queues.map((queue) => ({
      ...queue,
      traffic: history.of(queue.name),
      worstProblem: worst.get(queue.name),
    }));
    return { ...overview, queues, traffic: history.total };
  };
  return useLoader("overview", load, POLL_MS);
}

export const matching = <T extends { name: string }>(items: T[], text: string) =>
  items.filter(({ name }) => name.toLowerCase().includes(text.trim().toLowerCase()));
