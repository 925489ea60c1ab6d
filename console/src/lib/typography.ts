// Finds what a copy from a document or a chat adds to a value, and what is hard to see in a field.

const CHARACTERS: [RegExp, string][] = [
  [/[\u2018\u2019\u201c-\u201e]/, "a curly quote"],
  [/[\u2010-\u2015\u2212]/, "a typographic dash instead of a hyphen"],
  [/[\u00a0\u2000-\u200a\u202f]/, "a non-breaking or special space"],
  [/[\u00ad\u200b\u2060\ufeff\p{Bidi_Control}]/u, "an invisible character"],
];

/** Removes surrounding whitespace, including the kinds that have no width. */
export const trim = (text: string) => text.replace(/^[\s\u200b\u2060]+|[\s\u200b\u2060]+$/g, "");

/** A warning about a field's value as it will be sent. It never quotes the value, which may be a secret. */
export function typographyWarning(label: string, value: string): string | undefined {
  if (trim(value) !== value) return `${label} starts or ends with a space, which counts as part of it.`;
  const found = CHARACTERS.find(([pattern]) => pattern.test(value));
  return found && `${label} contains ${found[1]}.`;
}

/** Message content may be any text, so only JSON that curly quotes have broken is reported. */
export function brokenJsonWarning(label: string, value: string): string | undefined {
  if (!/^\s*[{[]/.test(value) || !/[\u201c-\u201e]/.test(value)) return undefined;
  try {
    JSON.parse(value);
    return undefined;
  } catch {
    return `${label} looks like JSON, but has curly quotes.`;
  }
}
