import assert from "node:assert/strict";
import { test } from "../../tests/console/support/deadline.mjs";
import { allows } from "../src/api/grants";
import type { QueueOverview, StatusProblem } from "../src/api/types";
import { changesScheduled } from "../src/jobs/states";
import { revealControls, splitPhrases } from "../src/lib/bidi";
import { unescapeTopic } from "../src/lib/escapes";
import { withHistory } from "../src/lib/series";
import { brokenJsonWarning, trim, typographyWarning } from "../src/lib/typography";
import { formatDuration, formatSize, parsePartitions, withLocalZone } from "../src/lib/units";
import { indentJson } from "../src/messages/content";
import { parseReference } from "../src/messages/reference";
import { TrafficHistory } from "../src/overview/history";
import { toIncidents } from "../src/problems/incidents";
import { pathOf } from "../src/problems/subject";
import { toBars } from "../src/tasks/bars";
import { byProcess } from "../src/tasks/processes";

const queue = (fields: Partial<QueueOverview>): QueueOverview => ({
  name: "q",
  state: "enabled",
  partitions: 2,
  offline: 0,
  subscriptions: 1,
  lag_messages: 0,
  lag_seconds: 0,
  put_messages: 0,
  delivered_messages: 0,
  dead_letters: {},
  unhealthy: [],
  ...fields,
});
const overview = (time_ms: number, ...queues: QueueOverview[]) => ({ time_ms, brokers: [], warnings: [], queues });

test("durations and sizes are formatted without rounding", () => {
  assert.deepEqual([0, 1500, 90_000, 86_400_000].map(formatDuration), ["0", "1500ms", "90s", "1d"]);
  assert.deepEqual([1e9, 2 ** 30, 1025].map(formatSize), ["1GB", "1GiB", "1025B"]);
});

test("ambiguous partitions are rejected", () => {
  for (const text of [",", "1-3", "all"]) assert.throws(() => parsePartitions(text), /Invalid partitions/, text);
});

test("a time without a zone gets the local offset of its date", () => {
  process.env.TZ = "America/St_Johns";
  assert.equal(withLocalZone("2025-01-15 09:30"), "2025-01-15T09:30:00-03:30");
  assert.equal(withLocalZone("2025-07-15"), "2025-07-15T00:00:00-02:30");
  for (const text of ["", "-10m", "1700000000000:3", "2025-01-15T09:30:00Z"]) assert.equal(withLocalZone(text), text);
});

test("indenting JSON keeps numbers, escapes and duplicate keys", () => {
  const tokens = indentJson('{"b":9007199254740993,"b":[1.0,{}],"1":"\\",{"}');
  assert.equal(
    tokens.map(({ text }) => text).join(""),
    '{\n  "b": 9007199254740993,\n  "b": [\n    1.0,\n    {}\n  ],\n  "1": "\\",{"\n}',
  );
});

test("grants match as on the broker", () => {
  assert.ok(allows(["consume:a.*:mail-?"], "consume", "a.eu.dlq", "mail-1"));
  assert.ok(allows(["consume:a"], "monitor", "a"));
  assert.ok(allows(["operate:a"], "monitor", "a") && !allows(["operate:a"], "consume", "a"));
  assert.ok(!allows(["produce:a"], "monitor", "a"));
  assert.ok(!allows(["consume:a:mail-?"], "consume", "a", "billing"));
  assert.ok(!allows(["admin:a.*"], "admin", "ab"));
  assert.ok(!allows(["monitor:*", "produce:*"], "consume", "a"));
});

test("a restart or a returning broker leaves a gap in the rates, not a spike", () => {
  const history = new TrafficHistory();
  const polls = [
    [100, 0],
    [300, 0],
    [10, 0],
    [30, 0],
    [30, 1],
    [9000, 0],
  ];
  polls.forEach(([put_messages, offline], i) => history.record(overview(2000 * (i + 1), queue({ put_messages, offline }))));
  assert.deepEqual(
    history.total.map(({ published }) => published),
    [null, 100, null, 10, null, null],
  );
  history.record(overview(3_600_000));
  assert.deepEqual([history.total.length, history.of("q")], [1, []]);
});

test("a problem leads to the narrowest part of its subject", () => {
  const path = (subject: object): string | undefined => pathOf({ kind: "new", severity: "warning", text: "", ...subject });
  const message = { queue: "q", subscriber: "s", partition: 0, message_id: "1:2" };
  assert.equal(path({}), undefined);
  assert.equal(path({ broker: "b" }), "/brokers");
  assert.equal(path({ broker: "b", queue: "q" }), "/queues/q");
  assert.equal(path(message), "/queues/q/partitions/0/messages/1:2");
  assert.equal(path({ ...message, topic: "a\\\\b&" }), "/queues/q/subscribers/s/tasks?task=a%5Cb%26");
  const letters = { kind: "dead_letters", queue: "q" };
  assert.equal(path({ ...letters, subscriber: "s" }), "/queues/q/subscribers/s/dead-letters");
  assert.equal(path({ ...letters, subscriber: "tasks" }), "/queues/q/subscribers/tasks/jobs?state=dead");
});

test("a topic is restored from its escaped form, unless it is not UTF-8", () => {
  assert.equal(unescapeTopic(String.raw`App\\new\\xff\n\x1b\u{202e}é`), "App\\new\\xff\n\x1b\u202eé");
  assert.equal(unescapeTopic(String.raw`a\xff`), undefined);
});

test("the charts of tasks share their time axis and count every sample", () => {
  const hour = Array.from({ length: 360 }, (_, i) => ({ time_ms: 10_000 * (i + 1), finished: 1, failed: 0.5 }));
  const tasks = [
    { topic: "steady", samples: hour },
    { topic: "early", samples: hour.slice(0, 1) },
  ];
  const { seconds, byTask } = toBars({ interval_ms: 10_000, tasks, warnings: [] }, 3_604_000);
  assert.equal(seconds, 3600);
  assert.deepEqual(byTask.get("steady"), Array(30).fill({ finished: 120, failed: 60 }));
  assert.deepEqual(
    byTask.get("early")?.map(({ finished }) => finished),
    [10, ...Array<number>(29).fill(0)],
  );
});

test("the broker's history has gaps where it has no samples, and the tab continues it", () => {
  const samples = [10, 20, 50].map((time_ms) => ({ time_ms, published: 0, delivered: 0, failed: 0, lag_messages: time_ms }));
  const live = [48, 52].map((time) => ({ time, delivered: 1, lag: time }));
  assert.deepEqual(
    withHistory({ interval_ms: 10, samples, warnings: [] }, live).map(({ lag }) => lag),
    [10, 20, null, 50, 52],
  );
  assert.equal(withHistory(undefined, live).length, 2);
});

test("pasted typography is reported, and ordinary text is not", () => {
  for (const text of ["paid ", "\u201cpaid\u201d", "\u221210m", "a\u00a0b", "pa\u200bid"])
    assert.ok(typographyWarning("Topic", text), text);
  for (const text of ["", "a b", "-10m", "Zoë's 订单"]) assert.equal(typographyWarning("Topic", text), undefined, text);
  assert.equal(trim("\ufeff\u200b q\u00a0"), "q");
  assert.ok(brokenJsonWarning("Value", "{\u201ca\u201d: 1}"));
  for (const text of ['{"a": "\u201cb\u201d"}', "\u201cb\u201d"]) assert.equal(brokenJsonWarning("Value", text), undefined);
});

test("a job is named by an id, with or without its partition, or by a handle", () => {
  const handle = "01a2c3d37ed3000101a2c39c90550000";
  assert.deepEqual(parseReference(" 17:0\n"), { id: "17:0", partition: undefined });
  for (const text of ["0/17:0", "0 17:0", "0-17:0", "0\t17:0"])
    assert.deepEqual(parseReference(text), { id: "17:0", partition: 0 });
  for (const text of [handle, handle.toUpperCase(), `1 ${handle}`]) assert.deepEqual(parseReference(text), { handle });
  assert.deepEqual(parseReference(`${handle}.12`), { handle: `${handle}.12` });
  assert.deepEqual(parseReference(` hq-any-${handle}`), { invented: `hq-any-${handle}` });
  assert.deepEqual(parseReference(" 3-1700000000000-12"), { id: "1700000000000:12", partition: 3 });
  for (const text of ["", "2026-03-29", "17", "17:", "-1/17:0", "17:0/..", handle.slice(1), `${handle}.`])
    assert.equal(parseReference(text), undefined, text);
});

test("every direction control is shown by name, and joiners are kept", () => {
  for (const code of "061C 200E 200F 202A 202B 202C 202D 202E 2066 2067 2068 2069".split(" ")) {
    const text = `a${String.fromCharCode(parseInt(code, 16))}b`;
    assert.equal(revealControls(text), `a<U+${code}>b`);
    assert.ok(typographyWarning("Topic", text), code);
  }
  assert.equal(revealControls("می\u200cشود"), "می\u200cشود");
});

test("a right-to-left phrase is kept whole, without the text around it", () => {
  const phrases = (text: string) => splitPhrases(text).filter((_, i) => i % 2);
  const [one, two] = ["שלום", "مرحبا"];
  assert.deepEqual(phrases(`failed: ${one} Redis ${two}!; 3 ahead (linger)`), [`${one} Redis ${two}!`]);
  assert.deepEqual(phrases(`${one} Redis`), [`${one} Redis`]);
  assert.deepEqual(phrases(`a ${one} 4.02; b`), [`${one} 4.02`]);
  assert.deepEqual(phrases(`a ${one} (${two}) b`), [`${one} (${two})`]);
  assert.deepEqual(phrases(`a ${one}"${one} b`), [`${one}"${one}`]);
  for (const text of [`{"${one}":"${two}"}`, `${one}=${two}`, `${one}\n${two}`, `${one}\u2029${two}`, `(${one}) ${two}`])
    assert.deepEqual(phrases(text), [one, two], text);
});

test("the attachments of a process make one row, under the name of the main one", () => {
  const own = { name: "a", process: "1", own_slots: true, slots: 2, running: 2 };
  const main = { name: "c", process: "1", slots: 4, running: 1 };
  const ungrouped = { name: "b", slots: 8, running: 0 };
  assert.deepEqual(byProcess([own, ungrouped, main]), [
    { name: "c", slots: 6, running: 3, main, ownSlots: [own] },
    { name: "b", slots: 8, running: 0, main: ungrouped, ownSlots: [] },
  ]);
});

test("problems with one cause make one incident, and none is lost or hidden behind a milder one", () => {
  const problem = (kind: string, fields: object = {}): StatusProblem => ({
    kind,
    severity: "warning",
    text: "",
    queue: "q",
    subscriber: "s",
    ...fields,
  });
  const grouped = (...problems: StatusProblem[]): string[] =>
    toIncidents(problems).map(({ kind, effects }) => [kind, ...effects.map((effect) => effect.kind)].join("+"));
  const mail = problem("task_failing", { topic: "mail" });
  const letters = problem("dead_letters");
  assert.deepEqual(grouped(letters, mail, problem("expired")), ["task_failing+dead_letters", "expired"]);
  assert.deepEqual(grouped(mail, { ...mail, topic: "sms" }, letters), ["task_failing+dead_letters", "task_failing"]);
  assert.deepEqual(grouped(mail, letters, problem("letters_expiring")), ["task_failing+dead_letters+letters_expiring"]);
  assert.deepEqual(grouped(letters, { ...mail, severity: "notice" }), ["dead_letters", "task_failing"]);
  assert.deepEqual(grouped(mail, { ...letters, subscriber: "other" }), ["task_failing", "dead_letters"]);
});

test("scheduled jobs are changed only for the subscribers of workers", () => {
  assert.deepEqual(["tasks", "celery", "audit"].map(changesScheduled), [true, true, false]);
});
