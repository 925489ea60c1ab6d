// Finds the parts of a text that could change the order in which it, or the text around it, is displayed.

const CONTROL = /(\p{Bidi_Control})/u;
/** The blocks of the right-to-left scripts, without the Arabic letter mark, which is a control. */
const RTL = String.raw`[\u0590-\u061b\u061d-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]`;
/** A phrase ends at a line break, at `=` and at a quote, so that JSON keeps its order. Hebrew also has quotes inside words. */
const INSIDE = String.raw`(?:[^\p{Cc}\p{Zl}\p{Zp}"'=()]|(?<=${RTL})["'](?=${RTL}))`;
const BRACKETS = String.raw`\(${INSIDE}*\)`;
const BODY = `(?:${INSIDE}|${BRACKETS})*`;
const LAST = String.raw`(?:${RTL}|(?=\(${RTL})${BRACKETS})`;
/** A number or a full stop after the last word belongs to the phrase. */
const TAIL = String.raw`(?: \d+(?:[.,:/-]\d+)*\b)?[.!?]*`;
/** A whole text that starts from the right, or else the span from one right-to-left letter to the last. */
const PHRASE = new RegExp(`(^${RTL}${BODY}$|${RTL}(?:${BODY}${LAST})?${TAIL})`, "u");
const DIRECTIONAL = new RegExp(`${CONTROL.source}|${RTL}`, "u");

export const hasControls = (text: string): boolean => CONTROL.test(text);
export const isDirectional = (text: string): boolean => DIRECTIONAL.test(text);

/** The pieces at odd indexes are control characters. */
export const splitControls = (text: string): string[] => text.split(CONTROL);

/** The pieces at odd indexes are right-to-left phrases. */
export const splitPhrases = (text: string): string[] => text.split(PHRASE);

export const nameOfControl = (control: string): string =>
  `<U+${control.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}>`;

/** For places that take only a string, such as a tooltip. */
export const revealControls = (text: string): string =>
  splitControls(text)
    .map((piece, i) => (i % 2 ? nameOfControl(piece) : piece))
    .join("");
