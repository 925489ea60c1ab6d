import { useState } from "preact/hooks";
import { send, toError } from "../api/client";
import type { MessageRef, Redriven } from "../api/types";
import { plural } from "../lib/format";
import { queryString } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";

interface Target {
  path: string;
  name: string;
  total: number;
  /** Absent: all of the subscriber's dead letters. */
  letters?: MessageRef[];
}

const selection = (letters?: MessageRef[]) =>
  letters ? { ids: letters.map(({ partition, id }) => ({ partition, id })) } : { all: true };
const describe = (letters: number) => plural(letters, "dead letter");

export function Redrive({ path, name, total, letters }: Target) {
  const [progress, setProgress] = useState(0);
  const expected = letters?.length ?? total;
  const submit = async (_: unknown, closed: AbortSignal) => {
    let accepted = 0;
    let cursor: string | undefined, failure: string | undefined;
    try {
      for (let more = true; more && !closed.aborted;) {
        const step = await send<Redriven>("POST", `${path}/redrive${queryString({ cursor })}`, selection(letters));
        accepted += step.accepted;
        setProgress(accepted);
        failure = step.error ?? failure;
        cursor = step.cursor;
        more = step.more || !!cursor;
      }
      if (failure) throw new Error(failure);
    } catch (error) {
      throw new Error(`Stopped after ${describe(accepted)}: ${toError(error).message}`, { cause: error });
    }
    return `${name} accepted ${describe(accepted)}.`;
  };
  return (
    <FormDialog title={`Redrive ${describe(expected)}?`} action="Redrive" submit={submit}>
      <p>
        Each message is pushed to {name} again, outside its partition's order. It stays a dead letter until {name} accepts it.
      </p>
      {progress > 0 && <progress value={progress} max={expected} aria-label="Redriven" />}
    </FormDialog>
  );
}

export function DropLetters({ path, name, total, letters }: Target) {
  const submit = async () => {
    const { dropped } = await send<{ dropped: number }>("POST", `${path}/drop`, selection(letters));
    return `Dropped ${describe(dropped)}.`;
  };
  return (
    <FormDialog
      title={`Drop ${describe(letters?.length ?? total)}?`}
      action="Drop"
      danger
      confirmName={letters ? undefined : name}
      submit={submit}
    >
      <p>Dropped dead letters are permanently deleted and cannot be redriven.</p>
    </FormDialog>
  );
}
