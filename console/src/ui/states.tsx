import type { ComponentChildren, RenderableProps } from "preact";
import { hasStatus } from "../api/client";
import { useGrants, type Action } from "../api/grants";
import { refresh, type Resource } from "../api/resource";
import type { Tone } from "./Badge";
import { Icon, type IconName } from "./Icon";

export const Notice = ({ tone, children }: RenderableProps<{ tone: Tone }>) => (
  <div class={`notice ${tone}`}>
    <Icon name={tone === "good" ? "check" : "alert"} />
    <div>{children}</div>
  </div>
);

export const ErrorNotice = ({ error }: { error?: Error }) =>
  error ? (
    <div role="alert">
      <Notice tone="bad">{error.message}</Notice>
    </div>
  ) : null;

export const Warnings = ({ items = [] }: { items?: string[] }) => (
  <>
    {items.map((text) => (
      <Notice key={text} tone="warn">
        {text}
      </Notice>
    ))}
  </>
);

export const Empty = ({ icon = "tray", title, children }: RenderableProps<{ icon?: IconName; title: string }>) => (
  <div class="empty">
    <Icon name={icon} />
    <strong>{title}</strong>
    {children}
  </div>
);

export const Loading = () => (
  <div class="empty" role="progressbar" aria-label="Loading">
    <span class="spinner" />
  </div>
);

/** Renders a resource, or why it is missing. Old data stays on screen through a temporary failure. */
export function Loaded<T>({ from: { data, error }, children }: { from: Resource<T>; children: (data: T) => ComponentChildren }) {
  if (hasStatus(error, 404))
    return (
      <Empty icon="search" title="Not found">
        <p>{error?.message}</p>
      </Empty>
    );
  if (hasStatus(error, 403))
    return (
      <Empty icon="lock" title="Not permitted">
        <p>{error?.message}</p>
      </Empty>
    );
  if (hasStatus(error, 400)) return <ErrorNotice error={error} />;
  // The layout reports a lost connection once for the whole page.
  if (data !== undefined)
    return (
      <>
        {!hasStatus(error, 0) && <ErrorNotice error={error} />}
        {children(data)}
      </>
    );
  if (!error) return <Loading />;
  return (
    <Empty icon="alert" title="Could not load">
      <p>{error.message}</p>
      <button onClick={refresh}>Reload</button>
    </Empty>
  );
}

export function Restricted({ action, queue, children }: RenderableProps<{ action: Action; queue: string }>) {
  if (useGrants(queue)(action)) return <>{children}</>;
  return (
    <div class="card">
      <Empty icon="lock" title={action === "consume" ? "Message content is hidden" : "Not permitted"}>
        <p>
          Your token needs the grant{" "}
          <code>
            {action}:{queue}
          </code>
          .
        </p>
      </Empty>
    </div>
  );
}
