import type { RenderableProps, VNode } from "preact";
import { useGrants, type Action } from "../api/grants";
import { Icon } from "./Icon";
import { toast } from "./overlays";

export interface Grant {
  action: Action;
  queue: string;
  subscriber?: string;
}

interface Props {
  needs: Grant;
  onClick: () => unknown;
  class?: string;
}

/** A button that names the missing grant instead of acting. It stays focusable, so that a keyboard or a finger can ask too. */
export function GrantButton({ needs, onClick, class: style, children }: RenderableProps<Props>): VNode {
  const { action, queue, subscriber } = needs;
  if (useGrants(queue)(action, subscriber))
    return (
      <button class={style} onClick={onClick}>
        {children}
      </button>
    );
  const refusal = `Your token needs the grant ${[action, queue, subscriber].filter(Boolean).join(":")}.`;
  return (
    <button aria-disabled title={refusal} onClick={() => toast(refusal, "warn")}>
      <Icon name="lock" />
      {children}
    </button>
  );
}
