import type { ComponentChildren, RenderableProps } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { toError } from "../api/client";
import { refresh } from "../api/resource";
import { onSubmit, type FormValues } from "../lib/form";
import { Field } from "./Field";
import { closeDialog, Dialog, toast } from "./overlays";
import { ErrorNotice, Notice, Warnings } from "./states";

interface Props {
  title: string;
  /** The label of the submit button. */
  action: string;
  /** The label of the button that closes it. */
  dismiss?: string;
  danger?: boolean;
  /** It cannot be submitted yet. */
  disabled?: boolean;
  /** A name that the user has to type first. */
  confirmName?: string;
  /** Describes the effect. `submit` then runs only for values that were previewed. */
  preview?: (values: FormValues) => Promise<ComponentChildren>;
  /** Like `preview`, but adds a step only if it returns a warning. */
  check?: (values: FormValues) => Promise<ComponentChildren>;
  /** Returns the success message. `closed` is aborted when the user leaves the dialog. */
  submit: (values: FormValues, closed: AbortSignal) => Promise<ComponentChildren>;
}

export function FormDialog({
  title,
  action,
  dismiss = "Cancel",
  danger,
  disabled,
  confirmName,
  preview,
  check,
  submit,
  children,
}: RenderableProps<Props>) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<Error>();
  const [previewed, setPreviewed] = useState<{ values: FormValues; effect: ComponentChildren }>();
  const [warned, setWarned] = useState<FormValues>();
  const [lifetime] = useState(() => new AbortController());
  useLayoutEffect(() => () => lifetime.abort(), []);

  const run = async (values: FormValues) => {
    if (busy) return;
    setBusy(true);
    setError(undefined);
    setWarned(values);
    try {
      // A preview is a second step already.
      if (values.warnings.length && !preview && !warned?.equals(values)) return;
      if (confirmName && values.text("confirm") !== confirmName) throw new Error("The name does not match.");
      if (preview && !previewed?.values.equals(values)) return setPreviewed({ values, effect: await preview(values) });
      const effect = !previewed?.values.equals(values) && (await check?.(values));
      if (effect) return setPreviewed({ values, effect });
      // The user may have left during the check.
      if (lifetime.signal.aborted) return;
      toast(await submit(values, lifetime.signal).finally(refresh));
      if (!lifetime.signal.aborted) closeDialog();
    } catch (failure) {
      if (lifetime.signal.aborted) toast(toError(failure).message, "bad");
      else setError(toError(failure));
    } finally {
      setBusy(false);
    }
  };
  // A double click or a held Enter key must not confirm a preview that nobody has read.
  const ignoreDoubleClick = (event: MouseEvent) => event.detail > 1 && event.preventDefault();
  const ignoreHeldEnter = (event: KeyboardEvent) => event.repeat && event.key === "Enter" && event.preventDefault();
  const forget = () => {
    setPreviewed(undefined);
    setWarned(undefined);
  };
  const hasWarnings = !!warned?.warnings.length;
  const needsPreview = preview && !previewed;
  return (
    <Dialog title={title}>
      <form onSubmit={onSubmit(run)} onInput={forget} onKeyDown={ignoreHeldEnter}>
        <div class="fields">
          {children}
          {confirmName && <Field label={`Type ${confirmName} to confirm`} name="confirm" required />}
        </div>
        <footer>
          {hasWarnings && (
            <div role="alert">
              <Warnings items={warned.warnings} />
            </div>
          )}
          {previewed && (
            <div role="alert">
              <Notice tone="warn">{previewed.effect}</Notice>
            </div>
          )}
          <ErrorNotice error={error} />
          <div class="actions">
            <button type="button" onClick={closeDialog}>
              {busy ? "Close" : dismiss}
            </button>
            <button
              class={danger && !needsPreview ? "primary danger" : "primary"}
              disabled={disabled}
              aria-disabled={busy}
              onClick={ignoreDoubleClick}
            >
              {busy && <span class="spinner" />}
              {needsPreview ? "Preview" : hasWarnings || (check && previewed) ? `${action} anyway` : action}
            </button>
          </div>
        </footer>
      </form>
    </Dialog>
  );
}
