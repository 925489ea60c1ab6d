// Lets a field for a position take a job id.
import { ApiError, get } from "../api/client";
import type { Explanation } from "../api/types";
import { queuePath } from "../lib/paths";
import { parseReference } from "./reference";

export interface ResolvedPosition {
  position: string;
  /** Set if the text names a message of one partition. */
  partition?: number;
}

/** Replaces a job id with its message's id. Other text is left for the broker to read. `selected` must include the job's partition. */
export async function resolvePosition(queue: string, text: string, selected?: number[]): Promise<ResolvedPosition> {
  const reference = parseReference(text);
  if (!reference || "invented" in reference) return { position: text };
  const { id, partition } = "handle" in reference ? await findReleased(queue, reference.handle) : reference;
  if (partition !== undefined && selected && !selected.includes(partition))
    throw new ApiError(`Job ${text} is in partition ${partition}, which is not selected.`, 400);
  return { position: id, partition };
}

async function findReleased(queue: string, handle: string): Promise<Explanation> {
  const found = await get<Explanation>(`${queuePath(queue)}/delayed/${handle}/explain`);
  if (!found.id) throw new ApiError(`Job ${handle} has no message: ${found.text}.`, 400);
  return found;
}
