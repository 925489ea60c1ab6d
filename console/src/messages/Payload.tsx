import type { ComponentChildren, RenderableProps } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { Content, MessageRef } from "../api/parts";
import type { Message } from "../api/types";
import { bytes } from "../lib/format";
import { messagePath } from "../lib/paths";
import { Facts } from "../ui/layout";
import { toast } from "../ui/overlays";
import { bytesOf, headersOf, hexDump, indentJson, isJson, topicOf } from "./content";
import { storedJobId } from "./reference";

const MAX_SHOWN_BYTES = 64 * 1024;
const MAX_COLORED_TOKENS = 5000;
const VIEWS = ["JSON", "Text", "Hex"] as const;
type View = (typeof VIEWS)[number];

function renderValue(value: Uint8Array, view: View) {
  if (view === "Hex") return hexDump(value);
  const text = new TextDecoder().decode(value);
  if (view === "Text") return text;
  const tokens = indentJson(text);
  if (tokens.length > MAX_COLORED_TOKENS) return tokens.map((token) => token.text).join("");
  return tokens.map((token) => (token.kind ? <span class={`json-${token.kind}`}>{token.text}</span> : token.text));
}

/** A delayed message has no id yet. */
type Shown = Content & Partial<MessageRef> & { jobId?: string };

function download(message: Shown) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([bytesOf(message)], { type: "application/octet-stream" }));
  link.download = message.id ? `${message.partition}-${message.id.replace(":", "-")}.bin` : "message.bin";
  link.click();
  URL.revokeObjectURL(link.href);
}

const copy = (text: string) =>
  navigator.clipboard.writeText(text).then(
    () => toast("Copied the value."),
    () => toast("The browser denied access to the clipboard.", "bad"),
  );

function identity(message: Shown): [string, ComponentChildren][] {
  const { partition = 0, id } = message;
  const code = (text?: string): ComponentChildren => (text ? <code class="job-id">{text}</code> : "Assigned when it is due");
  return [
    ["Id", code(id)],
    ["Job id", code(message.jobId ?? (id && storedJobId({ partition, id })))],
    ["Partition", partition],
    ["Topic", <code>{topicOf(message)}</code>],
  ];
}

/** A message's value and headers. Producers control both, so they only ever become text nodes. */
export function Payload({ message, isJob, children }: RenderableProps<{ message: Shown; isJob?: boolean }>) {
  const text = message.value ?? undefined;
  const [value, json] = useMemo(() => [bytesOf(message), isJson(text)] as const, [text, message.value_base64]);
  const [view, setView] = useState<View>(json ? "JSON" : text === undefined ? "Hex" : "Text");
  const content = useMemo(() => renderValue(value.subarray(0, MAX_SHOWN_BYTES), view), [value, view]);
  const headers = headersOf(message);
  return (
    <div class="payload">
      <div class="toolbar">
        <div class="segmented" role="group" aria-label="View">
          {VIEWS.map((name) => (
            <button key={name} aria-pressed={name === view} disabled={name === "JSON" && !json} onClick={() => setView(name)}>
              {name}
            </button>
          ))}
        </div>
        {value.length > MAX_SHOWN_BYTES && <span class="muted">Showing the first {bytes(MAX_SHOWN_BYTES)}</span>}
        <div class="actions">
          {text !== undefined && isSecureContext && <button onClick={() => copy(text)}>Copy</button>}
          <button onClick={() => download(message)}>Download</button>
          {children}
        </div>
      </div>
      <pre class={view === "Hex" ? "hex" : undefined} role="group" aria-label="Value" tabIndex={0}>
        {content}
      </pre>
      <div>
        <Facts items={[...(isJob ? [] : identity(message)), ["Size", bytes(value.length)]]} />
        {headers.length > 0 && <h3>Headers</h3>}
        <Facts items={headers.map(([name, header]) => [name, <code>{header}</code>])} />
      </div>
    </div>
  );
}

export const MessageDetails = ({ queue, message }: { queue: string; message: Message }) => (
  <Payload message={message}>
    <a class="button" href={`#${messagePath(queue, message)}`}>
      Explain delivery
    </a>
  </Payload>
);
