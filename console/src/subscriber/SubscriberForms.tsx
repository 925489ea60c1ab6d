import { send } from "../api/client";
import { useResource } from "../api/resource";
import type { DeletionPreview, SkippedMessages, SubscriberDetails } from "../api/types";
import { changes, type FormValues } from "../lib/form";
import { plural } from "../lib/format";
import { headerLines, parseHeaders } from "../lib/headers";
import { queuePath, subscriberPath } from "../lib/paths";
import { navigate } from "../lib/router";
import { withLocalZone } from "../lib/units";
import { resolvePosition } from "../messages/position";
import { runsTasks } from "../tasks/subscribers";
import { Field } from "../ui/Field";
import { FormDialog } from "../ui/FormDialog";
import { ErrorNotice, Notice } from "../ui/states";
import { OptionFields, optionsOf } from "./options";
import { POSITION_HINT } from "./Seek";

interface Props {
  queue: string;
  subscriber: SubscriberDetails;
}

const NO_HEADERS = "none";

const RoutingFields = ({ current }: { current?: SubscriberDetails }) => (
  <>
    <Field
      label="Endpoints"
      name="addresses"
      rows={2}
      initial={current?.addresses.join("\n")}
      hint="One host:port or webhook URL per line. Leave empty if the consumer registers or fetches."
    />
    <div class="pairs">
      <Field
        label="Topics"
        name="topics"
        rows={2}
        initial={current?.topics.join("\n")}
        hint="One per line. With no topic or prefix, all match."
      />
      <Field
        label="Topic prefixes"
        name="prefixes"
        rows={2}
        initial={current?.topic_prefixes?.join("\n")}
        hint="One per line. A message needs one topic or prefix."
      />
      <Field
        label="Required headers"
        name="match"
        rows={2}
        initial={headerLines(current?.match).join("\n")}
        hint="One name=value per line. A message needs them all."
      />
      <Field
        label="Webhook secret"
        name="secret"
        type="password"
        placeholder={current ? "Unchanged" : "None"}
        hint="Starts with whsec_. To rotate, give two, separated by a space."
      />
    </div>
    <Field
      label="Webhook headers"
      name="headers"
      rows={2}
      placeholder={current ? "Unchanged" : "None"}
      hint={`One Name: value per line, such as an API key. They are not shown again.${current ? ` To remove them, enter ${NO_HEADERS}.` : ""}`}
    />
  </>
);

/** The broker replaces both lists together. */
const readTopics = (values: FormValues) => ({ topics: values.lines("topics"), topic_prefixes: values.lines("prefixes") });
const readSecrets = (values: FormValues) => values.text("secret").match(/\S+/g) ?? undefined;

function readHeaders(values: FormValues): Record<string, string> | undefined {
  if (values.text("headers").toLowerCase() === NO_HEADERS) return {};
  const headers = new Map<string, string>();
  for (const line of values.lines("headers")) {
    const [, name, value = ""] = /^([^:]+):(.*)$/.exec(line) ?? [];
    if (!name || headers.has(name))
      throw new Error("Invalid webhook headers: expected one Name: value per line, and each name once.");
    headers.set(name, value);
  }
  return headers.size ? Object.fromEntries(headers) : undefined;
}

const DEFAULT_START_HINT = "By default, a queue's first subscriber starts at earliest, and later ones at latest.";

export function AddSubscriber({ queue }: { queue: string }) {
  const submit = async (values: FormValues) => {
    const name = values.text("name");
    const from = values.text("from");
    const start = from ? await resolvePosition(queue, withLocalZone(from)) : undefined;
    await send("POST", `${queuePath(queue)}/subscribers`, {
      name,
      addresses: values.lines("addresses"),
      ...readTopics(values),
      match: parseHeaders(values.lines("match")),
      from: start?.position,
      options: { destinations: values.text("destinations") },
      secrets: readSecrets(values),
      headers: readHeaders(values),
    });
    navigate(subscriberPath(queue, name));
    return `Added ${name}.`;
  };
  return (
    <FormDialog title={`Add a subscriber to ${queue}`} action="Add" submit={submit}>
      <Field label="Name" name="name" required />
      <RoutingFields />
      <Field
        label="The broker may call"
        name="destinations"
        choices={[
          ["public", "Only public addresses"],
          ["any", "Any address, also in this network"],
        ]}
        hint="Keep public for a URL that a customer has chosen. A consumer that listens in your own network needs any."
      />
      <Field label="Start from" name="from" placeholder="Default" hint={`${POSITION_HINT} ${DEFAULT_START_HINT}`} />
    </FormDialog>
  );
}

export function EditSubscriber({ queue, subscriber }: Props) {
  const { name } = subscriber;
  const options = optionsOf(subscriber);
  const read = (values: FormValues) => {
    const isEdited = (field: string, lines: string[] = []) => values.raw(field) !== lines.join("\n");
    const edited = changes(options, Object.fromEntries(Object.keys(options).map((option) => [option, values.text(option)])));
    return {
      addresses: isEdited("addresses", subscriber.addresses) ? values.lines("addresses") : undefined,
      ...((isEdited("topics", subscriber.topics) || isEdited("prefixes", subscriber.topic_prefixes)) && readTopics(values)),
      match: isEdited("match", headerLines(subscriber.match)) ? (parseHeaders(values.lines("match")) ?? {}) : undefined,
      secrets: readSecrets(values),
      headers: readHeaders(values),
      options: Object.keys(edited).length ? edited : undefined,
    };
  };
  const check = async (values: FormValues) => {
    const body = read(values);
    if (!body.topics && !body.match) return undefined;
    const { warning } = await send<SkippedMessages>("PATCH", `${subscriberPath(queue, name)}?dry_run=true`, body);
    return warning && `If you save, ${warning}.`;
  };
  const submit = async (values: FormValues) => {
    const body = read(values);
    if (!Object.values(body).some(Boolean)) return "No setting was changed.";
    await send("PATCH", subscriberPath(queue, name), body);
    return `Saved ${name}.`;
  };
  return (
    <FormDialog title={`Edit ${name}`} action="Save" check={check} submit={submit}>
      <RoutingFields current={subscriber} />
      <OptionFields options={options} />
    </FormDialog>
  );
}

export function DeleteSubscriber({ queue, subscriber }: Props) {
  const { name, lag_messages } = subscriber;
  const path = subscriberPath(queue, name);
  const { data, error } = useResource<DeletionPreview>(`${path}/deletion-preview`, null);
  const submit = async (values: FormValues) => {
    await send("DELETE", values.text("finished") === "rerun" ? `${path}?rerun_finished=true` : path);
    navigate(queuePath(queue));
    return `Deleted ${name}.`;
  };
  // Without the count, the warning must still appear.
  const repeats = data ? data.repeated != null : runsTasks(subscriber);
  const jobs =
    data?.repeated == null ? "the finished jobs" : (data.exact ? "" : "about ") + plural(data.repeated, "finished job");
  return (
    <FormDialog
      title={`Delete the subscriber ${name}?`}
      action="Delete"
      danger
      disabled={!data && !error}
      confirmName={name}
      submit={submit}
    >
      <p>This permanently deletes the subscriber and its checkpoints. It has {plural(lag_messages, "undelivered message")}.</p>
      {repeats && (
        <Notice tone="bad">
          This removes no jobs. The next worker creates the subscriber again, and <strong>{jobs} would run again</strong>. To
          empty a backlog, cancel its jobs on the <a href={`#${path}/tasks`}>Tasks</a> tab, or with <code>hqueue cancel</code>.
        </Notice>
      )}
      {repeats && (
        <Field
          label="If finished jobs would run again"
          name="finished"
          choices={[
            ["refuse", "Keep the subscriber"],
            ["rerun", "Delete it, and run them again"],
          ]}
        />
      )}
      <ErrorNotice error={error} />
    </FormDialog>
  );
}
