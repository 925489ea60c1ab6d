import { useState } from "preact/hooks";
import { count } from "../lib/format";
import { Badge } from "../ui/Badge";
import { Icon } from "../ui/Icon";
import { Card } from "../ui/layout";
import { Notice } from "../ui/states";
import type { Problem } from "./health";

const COLLAPSED = 5;

export function Problems({ problems, isPartial }: { problems: Problem[]; isPartial: boolean }) {
  const [expanded, setExpanded] = useState(false);
  if (!problems.length)
    return (
      <Notice tone="good">
        <strong>{isPartial ? "No problems in the queues that you may monitor." : "No problems."}</strong> Brokers are online and
        subscribers are keeping up.
      </Notice>
    );
  const toggle = (
    <button onClick={() => setExpanded(!expanded)}>{expanded ? "Show fewer" : `Show all ${count(problems.length)}`}</button>
  );
  return (
    <Card title="Needs attention" actions={problems.length > COLLAPSED && toggle}>
      {problems.slice(0, expanded ? undefined : COLLAPSED).map(({ state, subject, path, text, lag }) => (
        <a class="problem" key={subject + (path ?? text)} href={path && `#${path}`}>
          <Badge state={state} />
          <div>
            <strong>{subject}</strong>
            <p title={text}>{text}</p>
          </div>
          <span>{lag}</span>
          {path && <Icon name="chevron" />}
        </a>
      ))}
    </Card>
  );
}
