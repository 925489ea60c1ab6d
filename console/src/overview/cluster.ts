import { createContext } from "preact";
import { useContext, useState } from "preact/hooks";
import { get } from "../api/client";
import { POLL_MS, useLoader, type Resource } from "../api/resource";
import type { Broker, OutboxBacklog, Overview, QueueOverview } from "../api/types";
import { findProblems, type Problem } from "./health";
import { TrafficHistory, type Traffic } from "./history";

export type QueueRow = QueueOverview & { traffic: Traffic[] };

export interface ClusterState {
  brokers: Broker[];
  queues: QueueRow[];
  outbox?: OutboxBacklog[];
  problems: Problem[];
  isPartial: boolean;
  traffic: Traffic[];
}

export const Cluster = createContext<Resource<ClusterState>>({});
export const useCluster = () => useContext(Cluster);

/** Runs on every page, so that the charts keep their history while the user navigates. */
export function useClusterPolling(): Resource<ClusterState> {
  const [history] = useState(() => new TrafficHistory());
  const load = async (signal: AbortSignal) => {
    const overview = await get<Overview>("/overview");
    if (!signal.aborted) history.record(overview);
    const queues = overview.queues.map((queue) => ({ ...queue, traffic: history.of(queue.name) }));
    return {
      brokers: overview.brokers,
      queues,
      outbox: overview.outbox,
      problems: findProblems(overview),
      isPartial: !!overview.partial,
      traffic: history.total,
    };
  };
  return useLoader("overview", load, POLL_MS);
}

export const matching = <T extends { name: string }>(items: T[], text: string) =>
  items.filter(({ name }) => name.toLowerCase().includes(text.trim().toLowerCase()));
