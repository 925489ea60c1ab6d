import { send } from "../api/client";
import type { QueueSettings } from "../api/parts";
import type { Notices, QueueDescription } from "../api/types";
import { changes, type FormValues } from "../lib/form";
import { queuePath } from "../lib/paths";
import { navigate } from "../lib/router";
import { formatDuration, formatSize } from "../lib/units";
import { Field } from "../ui/Field";
import { FormDialog } from "../ui/FormDialog";

const MAX_PARTITIONS = 32_767;
const DEFAULT_DEDUP_WINDOW_MS = 120_000;

export const FULL_POLICIES: Record<string, string> = {
  reject: "Reject new messages",
  drop_oldest: "Drop the oldest",
  keep_unread: "Drop the oldest, if consumed",
};

export const policyOf = (queue: QueueSettings) => (queue.keep_unread ? "keep_unread" : (queue.when_full ?? "reject"));
export const dedupWindowOf = (queue: QueueSettings) => queue.dedup_window_ms ?? DEFAULT_DEDUP_WINDOW_MS;
export const compressionOf = (queue: QueueSettings) => queue.compression ?? "none";

const SettingsFields = ({ initial, minPartitions }: { initial: QueueSettings; minPartitions: number }) => (
  <div class="pairs">
    <Field
      label="Partitions"
      name="partitions"
      type="number"
      min={minPartitions}
      max={MAX_PARTITIONS}
      initial={initial.partitions}
      required
      hint="Can grow, but not shrink."
    />
    <Field
      label="TTL"
      name="ttl"
      initial={initial.ttl_seconds ? formatDuration(initial.ttl_seconds * 1000) : undefined}
      required={initial.ttl_seconds > 0}
      placeholder="7d, and until consumed"
      hint="How long messages are kept."
    />
    <Field
      label="Size limit"
      name="limit"
      initial={(initial.max_bytes && formatSize(initial.max_bytes)) ?? undefined}
      placeholder="None"
      hint="Such as 10GiB."
    />
    <Field
      label="When full"
      name="policy"
      initial={policyOf(initial)}
      choices={Object.entries(FULL_POLICIES)}
      hint="Applies only with a size limit."
    />
    <Field
      label="Deduplication window"
      name="dedup"
      initial={formatDuration(dedupWindowOf(initial))}
      required
      hint="How long idempotency keys are kept."
    />
    <Field
      label="Compression"
      name="compression"
      initial={compressionOf(initial)}
      choices={Object.entries({ none: "None", zstd: "zstd" })}
      hint="For new messages. The size limit counts original bytes."
    />
  </div>
);

/** Durations and sizes are sent as they were typed, so that they mean the same as on the command line. */
function readSettings(values: FormValues): Record<string, unknown> {
  const settings = {
    partitions: Number(values.text("partitions")),
    ttl: values.text("ttl"),
    dedup_window: values.text("dedup"),
    compression: values.text("compression"),
  };
  const max_bytes = values.text("limit");
  if (/^(0|none)?$/i.test(max_bytes)) return settings;
  const keep_unread = values.text("policy") === "keep_unread";
  return { ...settings, max_bytes, keep_unread, when_full: keep_unread ? "drop_oldest" : values.text("policy") };
}

export function CreateQueue() {
  const submit = async (values: FormValues) => {
    const name = values.text("name");
    // A value that is sent counts as an operator's choice.
    const defaults = { ttl: "", dedup_window: formatDuration(DEFAULT_DEDUP_WINDOW_MS), compression: "none" };
    const settings = changes(defaults, readSettings(values));
    const { notices } = await send<Notices>("POST", "/queues", { name, ...settings });
    navigate(queuePath(name));
    return [`Created ${name}.`, ...notices].join(" ");
  };
  return (
    <FormDialog title="Create a queue" action="Create" submit={submit}>
      <Field label="Name" name="name" required hint="Letters, digits, underscores, dots and hyphens." />
      <SettingsFields initial={{ partitions: 4, ttl_seconds: 0 }} minPartitions={1} />
    </FormDialog>
  );
}

export function AlterQueue({ queue }: { queue: QueueDescription }) {
  const alter = (values: FormValues, dryRun: boolean) => {
    const before: Record<string, unknown> = {
      keep_unread: false,
      ...queue,
      ttl: formatDuration(queue.ttl_seconds * 1000),
      dedup_window: formatDuration(dedupWindowOf(queue)),
      compression: compressionOf(queue),
      max_bytes: queue.max_bytes ? formatSize(queue.max_bytes) : 0,
    };
    const changed = changes(before, { max_bytes: 0, ...readSettings(values) });
    if (!Object.keys(changed).length) throw new Error("No setting was changed.");
    return send<Notices>("PATCH", `${queuePath(queue.name)}?dry_run=${dryRun}`, changed);
  };
  const preview = async (values: FormValues) => {
    const { notices } = await alter(values, true);
    return notices.length
      ? notices.map((text) => <p key={text}>{text}</p>)
      : "This change removes no messages and remaps no keys.";
  };
  return (
    <FormDialog
      title={`Edit ${queue.name}`}
      action="Apply"
      preview={preview}
      submit={(values) => alter(values, false).then(() => "Saved the settings.")}
    >
      <SettingsFields initial={queue} minPartitions={queue.partitions} />
    </FormDialog>
  );
}
