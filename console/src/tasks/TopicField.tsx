import type { VNode } from "preact";
import { Field } from "../ui/Field";

/** For a list that can be filtered by topic. */
export interface TopicFilter {
  /** The filter that the list starts with. */
  topic?: string;
  /** Absent for a subscriber without tasks. */
  tasks?: string[];
}

export const topicLabel = (tasks?: string[]): string => (tasks ? "Task" : "Topic");

export const TopicField = ({ topic, tasks }: TopicFilter): VNode => (
  <Field label={topicLabel(tasks)} name="topic" exact="name" initial={topic} suggestions={tasks} placeholder="Any" />
);
