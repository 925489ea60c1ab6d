// The parts of /api/v1 that the console uses. The broker's openapi.json is the reference.

export interface Session {
  secured: boolean;
  principal: string | null;
  grants: string[];
  broker: string;
  version: string;
}

export interface Overview {
  time_ms: number;
  brokers: Broker[];
  warnings: string[];
  partial?: boolean;
  queues: QueueOverview[];
  outbox?: OutboxBacklog[];
}

export interface OutboxBacklog {
  database: string;
  queue: string;
  waiting: number;
  oldest_seconds: number;
  failed: number;
  cause?: string;
}

export interface Broker {
  name: string;
  address: string;
  state: string;
  partitions?: number;
  balancer?: boolean;
  version?: string;
}

export interface Usage {
  brokers: BrokerUsage[];
  warnings: string[];
}

export interface BrokerUsage {
  name: string;
  disk_bytes: number | null;
  disk_free_bytes: number | null;
  memory_bytes: number | null;
  memory_limit_bytes: number;
}

export interface History {
  interval_ms: number;
  samples: { time_ms: number; published: number; delivered: number; lag_messages: number }[];
  warnings: string[];
}

export interface Lag {
  partitions: PartitionLag[];
  warnings: string[];
}

export interface PartitionLag {
  partition: number;
  lag_messages: number;
  lag_exact: boolean;
  lag_seconds: number;
}

export interface QueueOverview {
  name: string;
  state: string;
  partitions: number;
  offline: number;
  subscriptions: number;
  lag_messages: number;
  lag_seconds: number;
  put_messages: number;
  delivered_messages: number;
  dead_letters: Record<string, number>;
  unhealthy: Subscription[];
}

export interface QueueSettings {
  partitions: number;
  ttl_seconds: number;
  max_bytes?: number;
  when_full?: string;
  keep_unread?: boolean;
  dedup_window_ms?: number;
  compression?: string;
}

export interface Queue extends QueueSettings {
  name: string;
  state: string;
  created: string;
  configuration: Record<string, string>;
  stored?: Record<string, string>;
}

export interface Notices {
  notices: string[];
}

export interface QueueStatus {
  partitions: Partition[];
  subscriptions: Subscription[];
  warnings?: string[];
  delayed_messages?: number;
}

export interface Partition {
  partition: number;
  owner: string;
  state: string;
  first_id: string | null;
  last_id: string | null;
  messages: number;
  bytes: number;
  reason?: string;
}

export interface Subscription {
  name: string;
  state: string;
  endpoints: string[];
  topics: string[];
  topic_prefixes?: string[];
  match?: Record<string, string>;
  lag_messages: number;
  lag_exact?: boolean;
  lag_seconds: number;
  in_flight: number;
  attempts: number;
  delivered: number;
  failed: number;
  expired_messages: number;
  last_error: string | null;
  last_error_time: string | null;
  checkpoints: MessageRef[];
  connections?: number;
  blocked_keys?: string[];
  blocked_partitions?: BlockedPartition[];
  keys?: KeyStatus[];
  warnings?: string[];
}

export interface Subscriber extends Subscription {
  options: Record<string, string>;
  addresses: string[];
  call_latency_ms: number | null;
  dead_letters: number;
}

export interface ListedSubscriber extends Subscription {
  queue: string;
  dead_letters: number;
}

export interface AllSubscribers {
  subscribers: ListedSubscriber[];
  unavailable: string[];
}

export interface BlockedPartition extends MessageRef {
  attempts: number;
  cause: string;
  messages: number;
}

export interface KeyStatus {
  key: string;
  backlog: number;
  backlog_exact: boolean;
  held: string | null;
  wait_ms: number | null;
}

export interface Attempt extends MessageRef {
  at: string;
  messages: number;
  attempt: number;
  endpoint: string;
  outcome: string;
  status?: number;
  duration_ms: number;
  error?: string;
  webhook_id?: string;
  redelivery: boolean;
}

export interface AttemptList {
  attempts: Attempt[];
  more: boolean;
  warnings?: string[];
}

export interface Resent {
  accepted: boolean;
  running: boolean;
  error?: string;
}

export interface SeekPreview {
  replayed: number;
  skipped: number;
  exact: boolean;
}

export interface MessageRef {
  partition: number;
  id: string;
}

export interface Content {
  topic?: string;
  topic_base64?: string;
  value?: string;
  value_base64?: string;
  headers?: Record<string, string>;
  headers_base64?: Record<string, string>;
}

export interface Message extends MessageRef, Content {}

export interface Page {
  cursor: string | null;
  more: boolean;
}

export interface MessagePage extends Page {
  messages: Message[];
  tail_cursor: string;
  warnings?: string[];
}

export interface Receipt {
  partition: number;
  ids: string[];
  deliver_at?: string;
}

export interface DeadLetter extends Message {
  attempts: number;
  last_error: string;
  since: string;
}

export interface Redriven {
  accepted: number;
  more: boolean;
  error?: string;
  cursor?: string;
}

export interface Delayed {
  handle: string;
  partition: number;
  deliver_at: string;
  messages: number;
  bytes: number;
  topic?: string;
}

export interface DelayedMessages {
  messages: Content[];
  more: boolean;
}

export interface Explanation {
  state: string;
  text: string;
  subscriptions: DeliveryStatus[];
}

export interface DeliveryStatus {
  name: string;
  state: string;
  text: string;
  time?: string;
  behind?: string;
  calls: { time: string; endpoint: string; attempt: number; result: string }[];
}
