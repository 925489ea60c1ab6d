import { useState } from "preact/hooks";
import { send, toError } from "../api/client";
import type { MessageRef } from "../api/parts";
import type { Dropped, Redriven } from "../api/types";
import { plural } from "../lib/format";
import { queryString, type Query } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";

interface Target {
  path: string;
  name: string;
  total: number;
  /** Absent: all of the subscriber's dead letters that match `filter`. */
  letters?: MessageRef[];
  filter?: Query;
}

const selection = ({ letters, filter }: Target) =>
  letters ? { ids: letters.map(({ partition, id }) => ({ partition, id })) } : filter ? { filter } : { all: true };
const describe = (letters: number) => plural(letters, "dead letter");
const scope = ({ letters, filter, total }: Target) =>
  filter && !letters ? "all matching dead letters" : describe(letters?.length ?? total);

/** Returns how many letters the subscriber accepted, and throws if it did not accept them all. */
export async function redrive(target: Target, stop: AbortSignal, onProgress?: (accepted: number) => void): Promise<number> {
  let accepted = 0;
  let cursor: string | undefined, failure: string | undefined;
  try {
    for (let more = true; more && !stop.aborted;) {
      const step = await send<Redriven>("POST", `${target.path}/redrive${queryString({ cursor })}`, selection(target));
      accepted += step.accepted;
      onProgress?.(accepted);
      failure = step.error ?? failure;
      cursor = step.cursor ?? undefined;
      more = step.more || !!cursor;
    }
    if (failure) throw new Error(failure);
  } catch (error) {
    throw new Error(`Stopped after ${describe(accepted)}: ${toError(error).message}`, { cause: error });
  }
  return accepted;
}

export function Redrive(target: Target) {
  const { name, total, letters } = target;
  const [progress, setProgress] = useState(0);
  const submit = async (_: unknown, closed: AbortSignal) =>
    `${name} accepted ${describe(await redrive(target, closed, setProgress))}.`;
  return (
    <FormDialog title={`Redrive ${scope(target)}?`} action="Redrive" submit={submit}>
      <p>
        Each message is pushed to {name} again, outside its partition's order. It stays a dead letter until {name} accepts it.
      </p>
      {progress > 0 && <progress value={progress} max={letters?.length ?? total} aria-label="Redriven" />}
    </FormDialog>
  );
}

export function DropLetters(target: Target) {
  const { path, name, letters } = target;
  const submit = async () => {
    const { dropped } = await send<Dropped>("POST", `${path}/drop`, selection(target));
    return `Dropped ${describe(dropped)}.`;
  };
  return (
    <FormDialog title={`Drop ${scope(target)}?`} action="Drop" danger confirmName={letters ? undefined : name} submit={submit}>
      <p>Dropped dead letters are permanently deleted and cannot be redriven.</p>
    </FormDialog>
  );
}
