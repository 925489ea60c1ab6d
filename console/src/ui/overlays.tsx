// Dialogs and toasts live outside the page, so that a poll can neither reset an open form nor remove it.
import type { ComponentChildren, RenderableProps, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { toError } from "../api/client";
import { refresh } from "../api/resource";
import { useWindowEvent } from "../lib/events";
import type { Tone } from "./Badge";
import { Notice } from "./states";

const DIALOG = "hqueue:dialog";
const TOAST = "hqueue:toast";
const TOAST_MS = 8000;

interface Toast {
  content: ComponentChildren;
  tone: Tone;
}

export const openDialog = (dialog: VNode | null) => void dispatchEvent(new CustomEvent(DIALOG, { detail: dialog }));
export const closeDialog = () => openDialog(null);
export const toast = (content: ComponentChildren, tone: Tone = "good") =>
  void dispatchEvent(new CustomEvent<Toast>(TOAST, { detail: { content, tone } }));

/** Reports the result of an action that needs no confirmation. */
export const report = (action: Promise<unknown>, success: string) =>
  action
    .then(
      () => toast(success),
      (error) => toast(toError(error).message, "bad"),
    )
    .then(refresh);

export function Overlays() {
  const [dialog, setDialog] = useState<VNode | null>(null);
  const [shown, setShown] = useState<Toast>();
  useWindowEvent(DIALOG, (event: CustomEvent<VNode | null>) => setDialog(event.detail));
  useWindowEvent(TOAST, (event: CustomEvent<Toast>) => setShown(event.detail));
  useWindowEvent("hashchange", closeDialog);
  useEffect(() => {
    if (shown?.tone !== "good") return;
    const timer = setTimeout(() => setShown(undefined), TOAST_MS);
    return () => clearTimeout(timer);
  }, [shown]);
  return (
    <>
      {dialog}
      <div class="toast" role="status">
        {shown && (
          <Notice tone={shown.tone}>
            {shown.content}
            <button class="plain" aria-label="Dismiss" onClick={() => setShown(undefined)}>
              ×
            </button>
          </Notice>
        )}
      </div>
    </>
  );
}

/** A native modal dialog, which traps the focus and restores it when it closes. */
export function Dialog({ title, children }: RenderableProps<{ title: string }>) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    return () => dialog?.close();
  }, []);
  return (
    <dialog ref={ref} aria-label={title} onCancel={closeDialog}>
      <h2>{title}</h2>
      {children}
    </dialog>
  );
}
