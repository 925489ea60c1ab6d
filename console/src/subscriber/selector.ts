/** Selects the jobs that match every field that is given. */
export type Selector = { topic?: string; key?: string };

export const selectsSome = ({ topic, key }: Selector): boolean => !!(topic || key);

/** The words that follow "jobs" in a sentence. */
export const describeSelector = ({ topic, key }: Selector): string =>
  [topic && `of ${topic}`, key && `with the key ${key}`].filter(Boolean).join(" ");
