// A status escapes the backslashes and unprintable characters of a topic, but requests take the topic itself.

const NAMED: Record<string, string> = { t: "\t", n: "\n", r: "\r", "\\": "\\" };
const ESCAPE = /\\(?:x([0-9a-f]{2})|u\{([0-9a-f]{1,5})\}|([tnr\\]))/g;
const MAX_ASCII = 0x7f;

/** Undefined for a topic that is not UTF-8, which a request cannot name. */
export function unescapeTopic(escaped: string): string | undefined {
  if ([...escaped.matchAll(ESCAPE)].some(([, byte]) => byte && parseInt(byte, 16) > MAX_ASCII)) return undefined;
  return escaped.replace(
    ESCAPE,
    (_, byte?: string, code?: string, name?: string) =>
      NAMED[name ?? ""] ?? String.fromCodePoint(parseInt(byte ?? code ?? "", 16)),
  );
}
