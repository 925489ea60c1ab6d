import { useState } from "preact/hooks";
import { send, toError } from "../api/client";
import type { MessageRef } from "../api/parts";
import { useResource } from "../api/resource";
import type { DeadLetterCount, Dropped, Redriven } from "../api/types";
import { count, plural } from "../lib/format";
import { queryString, type Query } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";
import { ErrorNotice, Notice } from "../ui/states";

interface Target {
  /** The subscriber's. */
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

interface Scope {
  text: string;
  count?: number;
  setAside?: number | null;
  isCounting?: boolean;
  error?: Error;
}

/** How many letters the target has. If the broker cannot count them, the action is still offered. */
function useScope({ path, letters, filter, total }: Target): Scope {
  const { data, error } = useResource<DeadLetterCount>(
    letters ? null : `${path}/dead-letter-count${queryString(filter ?? {})}`,
    null,
  );
  if (letters) return { text: describe(letters.length), count: letters.length };
  if (!data) return { text: filter ? "all matching dead letters" : describe(total), isCounting: !error, error };
  const topic = filter?.topic ? ` of ${String(filter.topic)}` : "";
  return {
    text: (data.exact === false ? "at least " : "") + describe(data.count) + topic,
    count: data.count,
    setAside: data.set_aside,
  };
}

export const SetAsideNotice = ({ jobs }: { jobs?: number | null }) =>
  jobs ? (
    <Notice tone="warn">
      This includes {count(jobs)} that {jobs === 1 ? "was" : "were"} set aside on purpose.
    </Notice>
  ) : null;

/** Returns how many letters the subscriber accepted, and throws if it did not accept them all. */
export async function redrive(target: Target, stop: AbortSignal, onProgress?: (accepted: number) => void): Promise<number> {
  let accepted = 0;
  let cursor: string | undefined, failure: string | undefined;
  try {
    for (let more = true; more && !stop.aborted;) {
      const step = await send<Redriven>(
        "POST",
        `${target.path}/dead-letters/redrive${queryString({ cursor })}`,
        selection(target),
      );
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
  const { name } = target;
  const scope = useScope(target);
  const [progress, setProgress] = useState(0);
  const submit = async (_: unknown, closed: AbortSignal) =>
    `${name} accepted ${describe(await redrive(target, closed, setProgress))}.`;
  return (
    <FormDialog title={`Redrive ${scope.text}?`} disabled={scope.isCounting} action="Redrive" submit={submit}>
      <p>
        Each message is pushed to {name} again, outside its partition's order. It stays a dead letter until {name} accepts it.
      </p>
      <SetAsideNotice jobs={scope.setAside} />
      <ErrorNotice error={scope.error} />
      {progress > 0 && <progress value={progress} max={scope.count ?? target.total} aria-label="Redriven" />}
    </FormDialog>
  );
}

export function DropLetters(target: Target) {
  const { path, name, letters } = target;
  const scope = useScope(target);
  const submit = async () => {
    const { dropped } = await send<Dropped>("POST", `${path}/dead-letters/drop`, selection(target));
    return `Dropped ${describe(dropped)}.`;
  };
  return (
    <FormDialog
      title={`Drop ${scope.text}?`}
      disabled={scope.isCounting}
      action="Drop"
      danger
      confirmName={letters ? undefined : name}
      submit={submit}
    >
      <p>Dropped dead letters cannot be listed or redriven again. Their data stays in the store until they expire.</p>
      <ErrorNotice error={scope.error} />
    </FormDialog>
  );
}
