import type { VNode } from "preact";

/** A worker's stack trace. A long one scrolls. */
export const Trace = ({ text, open }: { text: string; open?: boolean }): VNode => (
  <details class="trace" open={open}>
    <summary>Stack trace</summary>
    <pre role="group" aria-label="Stack trace" tabIndex={0}>
      {text}
    </pre>
  </details>
);
