import type { ComponentChildren, RenderableProps } from "preact";
import { useEffect } from "preact/hooks";
import { count } from "../lib/format";
import { Badge } from "./Badge";
import { setPageTitle } from "./text";

export function PageHeader({
  title,
  state,
  parents,
  children,
}: RenderableProps<{ title: string; state?: string; parents?: [label: string, path: string][] }>) {
  useEffect(() => setPageTitle(title), [title]);
  return (
    <header class="page-header">
      {parents && (
        <nav aria-label="Breadcrumb">
          {parents.map(([label, path]) => (
            <a key={path} href={`#${path}`}>
              {label}
            </a>
          ))}
        </nav>
      )}
      <h1>{title}</h1>
      {state && <Badge state={state} />}
      <div class="actions">{children}</div>
    </header>
  );
}

export const Card = ({ title, actions, children }: RenderableProps<{ title: string; actions?: ComponentChildren }>) => (
  <section class="card" aria-label={title}>
    <header>
      <h2>{title}</h2>
      <div class="actions">{actions}</div>
    </header>
    {children}
  </section>
);

/** With `path`, the value is a link. */
export const Stat = ({ label, value, note, path }: { label: string; value: string; note?: string; path?: string }) => (
  <div class="stat" role="group" aria-label={label}>
    <span>{label}</span>
    <strong>
      {path ? (
        <a href={`#${path}`} aria-label={`${label}: ${value}`}>
          {value}
        </a>
      ) : (
        value
      )}
    </strong>
    <small>{note}</small>
  </div>
);

export const Facts = ({ items }: { items: [name: string, value: ComponentChildren][] }) => (
  <dl class="facts">
    {items.map(([name, value]) => (
      <div key={name}>
        <dt>{name}</dt>
        <dd>{value}</dd>
      </div>
    ))}
  </dl>
);

export const Chips = ({ items, empty }: { items: string[]; empty?: string }) =>
  items.length ? (
    <span class="chips">
      {items.map((item) => (
        <code key={item} title={item}>
          {item}
        </code>
      ))}
    </span>
  ) : (
    <span class="muted">{empty}</span>
  );

export interface Tab {
  /** The last segment of the tab's path. */
  id: string;
  label: string;
  count?: number;
  content: ComponentChildren;
}

/** Shows the first tab unless `current` names another. */
export function Tabs({
  base,
  current,
  tabs,
  label = "Sections",
}: {
  base: string;
  current?: string;
  tabs: Tab[];
  label?: string;
}) {
  const active = tabs.find(({ id }) => id === current) ?? tabs[0];
  return (
    <>
      <nav class="tabs" aria-label={label}>
        {tabs.map((tab) => (
          <a key={tab.id} href={`#${base}/${tab.id}`} aria-current={tab === active && "page"}>
            {tab.label} {!!tab.count && <span class="count">{count(tab.count)}</span>}
          </a>
        ))}
      </nav>
      <div class="stack" key={active?.id}>
        {active?.content}
      </div>
    </>
  );
}
