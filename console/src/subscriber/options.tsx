import type { SubscriberDetails } from "../api/types";
import { Field } from "../ui/Field";
import { Table, type Column } from "../ui/Table";

/** In display order. The broker decides which options exist; one that is missing here is shown last, without a hint. */
const KNOWN: Record<string, { hint: string; choices?: string[] }> = {
  ordering: { hint: "Which messages stay in order.", choices: ["partition", "key", "none"] },
  "concurrency-per-key": { hint: "Calls per key, or unlimited; 1 keeps its order." },
  keyless: { hint: "Messages without a key, with ordering by key.", choices: ["ordered", "parallel"] },
  connections: { hint: "Connections per endpoint, or auto." },
  "call-timeout": { hint: "Timeout of one call." },
  "max-run-time": { hint: "How long an SDK consumer may work on a job." },
  "worker-timeout": { hint: "How long a silent SDK consumer keeps its jobs." },
  "max-attempts": { hint: "Attempts before a message is poison." },
  "give-up-after": { hint: "Age at which to dead-letter, or ttl or never." },
  "retry-min": { hint: "Backoff before the first retry." },
  "retry-max": { hint: "Maximum backoff." },
  "on-poison": { hint: "What happens to a poison message.", choices: ["dead-letter", "block"] },
  "max-dead-in-a-row": { hint: "Limit on consecutive dead letters." },
  "batch-messages": { hint: "Maximum messages per call." },
  "batch-bytes": { hint: "Maximum bytes per call." },
  "rate-messages": { hint: "Such as 100/s, 30/m or 5/h; 0 is unlimited." },
  "rate-per-key": { hint: "The rate of each key, with ordering by key." },
  "rate-bytes": { hint: "Bytes per second; 0 is unlimited." },
  "window-messages": { hint: "Messages in flight; 0 is unlimited." },
  "window-bytes": { hint: "Maximum bytes in flight." },
  calls: { hint: "Unordered calls per partition, or unlimited." },
  "max-span": { hint: "Messages sent ahead of the checkpoint." },
  linger: { hint: "How long a message waits for a batch." },
  "webhook-format": { hint: "One value per request, or JSON batches.", choices: ["raw", "json"] },
  "signature-prefix": { hint: "Such as svix-, to repeat the signature headers." },
  destinations: { hint: "With public, no private address is called.", choices: ["any", "public"] },
  notify: { hint: "The queue for outage events; empty is none." },
  "notify-after": { hint: "How long an outage lasts before its event." },
  "notify-on": { hint: "With errors, a busy endpoint is no outage.", choices: ["any", "errors"] },
  history: { hint: "Keeps attempts; auto does for tasks and webhooks.", choices: ["auto", "ttl", "none"] },
  transport: { hint: "Thrift transport.", choices: ["auto", "buffered", "framed"] },
  protocol: { hint: "Thrift protocol.", choices: ["auto", "binary", "compact"] },
};

interface Props {
  options: Record<string, string>;
}

/** The broker omits these options while they have their default values. */
export const optionsOf = ({ addresses, options }: SubscriberDetails): Props["options"] => ({
  "rate-per-key": "0",
  notify: "",
  "notify-after": "15m",
  "notify-on": "any",
  ...(addresses.length > 0 && { destinations: "any" }),
  ...(addresses.some((address) => /^https?:/.test(address)) && { "webhook-format": "raw", "signature-prefix": "" }),
  ...options,
});

const namesOf = (options: Props["options"]) => Object.keys({ ...KNOWN, ...options }).filter((name) => name in options);

export function OptionList({ options }: Props) {
  const columns: Column<string>[] = [
    { title: "Option", cell: (name) => name },
    { title: "Value", cell: (name) => <code>{options[name]}</code> },
    { title: "Description", cell: (name) => <span class="muted">{KNOWN[name]?.hint}</span>, class: "wide" },
  ];
  return (
    <div class="card">
      <Table rows={namesOf(options)} rowKey={String} columns={columns} />
    </div>
  );
}

export const OptionFields = ({ options }: Props) => (
  <div class="pairs">
    {namesOf(options).map((name) => (
      <Field
        key={name}
        label={name}
        name={name}
        initial={options[name]}
        required={name !== "notify" && name !== "signature-prefix"}
        hint={KNOWN[name]?.hint}
        choices={KNOWN[name]?.choices?.map((choice) => [choice, choice])}
      />
    ))}
  </div>
);
