import type { VNode } from "preact";
import { onSubmit } from "../lib/form";
import { navigate } from "../lib/router";
import { findPath } from "./reference";

export const FindJob = ({ queue, initial }: { queue: string; initial?: string }): VNode => (
  <form class="find-job" onSubmit={onSubmit((values) => navigate(findPath(queue, values.text("job"))))}>
    <input
      type="search"
      name="job"
      aria-label="Find a job"
      placeholder="Find a job by id or handle"
      defaultValue={initial}
      autocomplete="off"
      spellcheck={false}
      required
    />
  </form>
);
