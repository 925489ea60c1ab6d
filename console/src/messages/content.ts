import type { Content, MessageRef } from "../api/parts";

const KEY_HEADER = "hq-key";
/** Starts the key that a task layer gives to a job without one. */
const INVENTED_KEY_PREFIX = "hq-any-";
const PREVIEW_CHARS = 200;
const MAX_INDENT = 32;

const fromBase64 = (text: string) => Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
const hex = (bytes: Uint8Array) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0"));
export const hexLiteral = (base64?: string | null): string => `0x${hex(fromBase64(base64 ?? "")).join("")}`;

export const refOf = ({ partition, id }: MessageRef) => `${partition}/${id}`;
export const topicOf = (message: Content) => message.topic ?? hexLiteral(message.topic_base64);
export const bytesOf = ({ value, value_base64 }: Content) =>
  value == null ? fromBase64(value_base64 ?? "") : new TextEncoder().encode(value);
export const previewOf = ({ value, value_base64 }: Content) =>
  value?.slice(0, PREVIEW_CHARS) ?? hexLiteral(value_base64?.slice(0, PREVIEW_CHARS));
export const keyOf = (message: Content) =>
  headersOf(message).find(([name, value]) => name === KEY_HEADER && !value.startsWith(INVENTED_KEY_PREFIX))?.[1];

export const headersOf = ({ headers = {}, headers_base64 = {} }: Content) => [
  ...Object.entries(headers),
  ...Object.entries(headers_base64).map(([name, value]): [string, string] => [name, hexLiteral(value)]),
];

export function hexDump(bytes: Uint8Array): string {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const row = bytes.subarray(offset, offset + 16);
    const ascii = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    lines.push(`${offset.toString(16).padStart(8, "0")}  ${hex(row).join(" ").padEnd(47)}  ${ascii}`);
  }
  return lines.join("\n");
}

export function isJson(text = ""): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

export interface JsonToken {
  text: string;
  kind?: "key" | "string" | "literal";
}

/** Indents valid JSON, or a prefix of it. Parsing and printing instead would round 64-bit numbers and reorder or drop keys. */
export function indentJson(json: string): JsonToken[] {
  const tokens = json.match(/"(?:[^"\\]|\\.)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g) ?? [];
  let depth = 0;
  const newline = (step: number) => `\n${"  ".repeat(Math.min((depth += step), MAX_INDENT))}`;
  return tokens.map((text, i) => {
    if (text === "{" || text === "[") return { text: text + newline(1) };
    if (text === "}" || text === "]") return { text: newline(-1) + text };
    if (text === ",") return { text: text + newline(0) };
    if (text === ":") return { text: ": " };
    if (!text.startsWith('"')) return { text, kind: "literal" };
    return { text, kind: tokens[i + 1] === ":" ? "key" : "string" };
  });
}
