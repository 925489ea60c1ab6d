// Which messages a scan or a worker asks for.

import { checkList, checkPartition, checkText } from "./check";
import * as F from "./fields";
import { type Data, dataEntries } from "./message";
import { Writer } from "./wire/writer";

/** Selects the messages of a worker or a scan. */
export interface FilterOptions {
  /** Only messages that have one of these topics, or one of `topicPrefixes`. */
  topics?: readonly string[] | undefined;
  /** Only messages whose topic starts with one of these, or is one of `topics`. */
  topicPrefixes?: readonly string[] | undefined;
  /** Only messages whose headers have all of these values. */
  match?: Readonly<Record<string, Data>> | undefined;
  /** Only these partitions. */
  partitions?: readonly number[] | undefined;
}

export class Filter {
  readonly topics: string[];
  readonly partitions: number[];
  /** A TFilter, if there are prefixes or headers. */
  readonly conditions: Buffer | undefined;

  constructor(options: FilterOptions) {
    this.topics = checkList("topics", options.topics).map((topic) => checkText("a topic", topic));
    this.partitions = [...new Set(checkList("partitions", options.partitions).map(checkPartition))];
    const prefixes = checkList("topicPrefixes", options.topicPrefixes).map((prefix) => checkText("a topic prefix", prefix));
    const headers = dataEntries(options.match ?? {});
    const conditions = new Writer().dataList(F.FILTER_TOPIC_PREFIXES, prefixes).dataMap(F.FILTER_HEADERS, headers);
    this.conditions = prefixes.length + headers.length > 0 ? conditions.finish() : undefined;
  }

  /** A broker accepts conditions only under a method name of their own. */
  method(name: string): string {
    return this.conditions ? `${name}Filtered` : name;
  }
}
