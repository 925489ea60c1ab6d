/**
 * The HQueue wire protocol.
 *
 * Fields 1 to 4 of TMessage, HQueueSubscriberService and the first nine methods of HQueueService come from the original HQueue and
 * never change. Additions are optional fields and new methods, so programs generated from the original IDL keep working.
 *
 * A broker accepts the framed and buffered (unframed) transports with the binary or compact protocol, and detects them per connection.
 * THeader and multiplexed Thrift are not supported. Requests over 16 MiB are rejected.
 *
 * Brokers call each other with "owner:" before the method name. The receiver handles such a call locally and never forwards it.
 *
 * Rust code is generated from this file by scripts/generate.
 */
namespace java com.etao.hadoop.hbase.queue.thrift.generated
namespace py hqueue
namespace rs hqueue
namespace go hqueue
namespace js hqueue
namespace cpp hqueue
namespace php HQueue
namespace rb HQueue
namespace perl HQueue

/** A queue or subscriber name: [A-Za-z0-9_][A-Za-z0-9_.-]{0,127}. A queue name has at most 124 characters and cannot end in .dlq */
typedef binary Text

/** Identifies an open scanner on one broker. The scanner is closed after 60 s without use. */
typedef i32 ScannerID

/** The position of a message in its partition, assigned by the partition's owner, strictly increasing. */
struct TMessageID {
  /** Milliseconds since 1970-01-01 UTC. */
  1: i64 timestamp,
  /** The sequence number within the millisecond, 0 to 32767. */
  2: i16 sequenceID
}

struct TMessage {
  /** Assigned by the broker. A value set by the client is ignored. */
  1: optional TMessageID id,
  /** The partition, numbered from 0. */
  2: optional i16 partitionID,
  /** 1 to 255 bytes, any bytes. */
  3: binary topic,
  /** 0 bytes to the broker's max_message_bytes (4 MiB unless set). */
  4: binary value,
  /** Application metadata, stored unchanged. */
  5: optional map<string, binary> headers
}

/**
 * Conditions that go with a list of topics. A message must have one of the topics or prefixes, if any are given, and meet every other
 * condition. A request that has a filter is sent through HQueueFilterService.
 */
struct TFilter {
  1: optional list<binary> topicPrefixes,
  /** Headers that must have exactly these values. */
  2: optional map<string, binary> headers,
  /** Text in the value, or in the name or value of a header. A subscriber cannot have this condition. */
  3: optional string contains
}

/** Which messages a scanner returns. */
struct TMessageScan {
  /** The start of the range (inclusive); absent: from the oldest message. */
  1: optional TMessageID startID,
  /** The end of the range (exclusive); absent: up to the newest message. */
  2: optional TMessageID stopID,
  /** Only messages of these topics; absent or empty: all. */
  3: optional list<binary> topics,
  /** Requires messageScannerOpenFiltered. */
  4: optional TFilter filter
}

/** Values of HQueueError.code. New codes may be added: treat an unknown one as FAILED. */
enum TErrorCode {
  /**
   * The request has an invalid name, number, size, position or option.
   * Retry: no. Fix the request.
   */
  INVALID = 1,
  /**
   * The queue, subscriber, scanner or registration does not exist.
   * Retry: no. Create it, reopen the scanner or subscribe again.
   */
  NOT_FOUND = 2,
  /**
   * The queue or subscriber already exists, or other work has a job's name.
   * Retry: no. Use it, or delete it first.
   */
  EXISTS = 3,
  /**
   * The request does not fit the current state. For example, the queue is disabled, `drop` needs it disabled, `skip` finds no
   * blocking message, or not every broker is upgraded yet.
   * Retry: no. Change the state that the message names, for example with `hqueue enable` or `hqueue disable`.
   */
  WRONG_STATE = 4,
  /**
   * A size or count exceeds a limit, which the message names.
   * Retry: no. Send less per call.
   */
  TOO_LARGE = 5,
  /**
   * The partition is unavailable, usually because its owner is down or unreachable.
   * Retry: yes. Retry later, or put without a partition.
   */
  OFFLINE = 6,
  /**
   * The broker's disk is full, or the queue has reached its `--max-bytes`.
   * Retry: yes. Free some disk space, or raise the queue's limit.
   */
  NO_SPACE = 7,
  /**
   * The broker is shutting down or overloaded, or its metadata is unreachable.
   * Retry: yes. Retry with backoff.
   */
  BUSY = 8,
  /**
   * An internal error.
   * Retry: maybe. Check the broker's log.
   */
  FAILED = 9,
  /**
   * The connection is plaintext, or has no valid token or client certificate.
   * Retry: no. Use TLS and a token. Send the broker SIGHUP if the token is new.
   */
  UNAUTHENTICATED = 10,
  /**
   * The caller lacks a grant, or the id belongs to another principal.
   * Retry: no. Add the grant that the message names.
   */
  FORBIDDEN = 11
}

/** Values of HQueueError.reason: the cases of a code that a client handles differently. New reasons may be added: ignore unknown ones. */
enum TErrorReason {
  /** OFFLINE: The partition is moving, so a forwarded request reached a broker that does not own it. Nothing was done. */
  NOT_OWNER = 1,
  /**
   * OFFLINE or BUSY: This broker is cut off from ZooKeeper or PostgreSQL. Another broker may be able to help. With OFFLINE, nothing
   * was done.
   */
  NO_SESSION = 2,
  /**
   * BUSY: An earlier request for the partition is not stored, so this one was not stored either. Send both again, in order. A request
   * for a name also gets it if partitions were added meanwhile, and in rare cases so does an idempotent put. It has then changed nothing.
   */
  EARLIER_FAILED = 3,
  /**
   * OFFLINE, BUSY or FAILED: This put or cancellation has certainly had no effect, so it is safe to repeat. An earlier try may have
   * had one.
   */
  NOT_STORED = 5
}

/** The error that every broker method can throw. */
exception HQueueError {
  /** A TErrorCode. */
  1: i32 code,
  /** A human-readable description. Its wording may change. */
  2: string message,
  /** A TErrorReason, if one applies. */
  3: optional i32 reason
}

/**
 * Served by every subscriber, called by the broker.
 */
service HQueueSubscriberService {
  /**
   * Receives a batch of messages from one partition, in order. An empty list is a health check: return 0.
   *
   * Returns 0: all were consumed. k (1 to n): the first k were consumed, and the next call starts after them. -1: failed; the batch is
   * retried and the call counts as an attempt. -2: busy; the batch is retried without counting an attempt. -3: the first message is
   * permanently rejected. Any other value or an exception counts as -1.
   */
  i32 consumeMessages(1: list<TMessage> messages)
}

/** The partition and ids assigned to a put. */
struct TPutResult {
  1: i16 partitionID,
  /** The ids in the order of the messages. */
  2: list<TMessageID> ids
}

/** Messages to store together in one partition. From field 3 on, an empty or zero value counts as absent. */
struct TPublishRequest {
  1: list<TMessage> messages,
  /** Absent or negative: chosen by key, then by idempotencyKey, otherwise at random. */
  2: optional i16 partitionID,
  /** Selects the partition, and is stored in each message's hq-key header. One that starts with hq-any- stands for no key. */
  3: optional binary key,
  /** Up to 255 bytes. A repeat within the queue's deduplication window stores nothing and returns the original result. */
  4: optional binary idempotencyKey,
  /** Hold the messages until this time, in milliseconds since 1970 UTC. At most a year ahead. */
  5: optional i64 deliverAtMs,
  /** Hold the messages for this many milliseconds, by the broker's clock. Excludes deliverAtMs. */
  6: optional i64 delayMs,
  /** Up to 255 random bytes that identify a retrying producer. Requires partitionID and sequenceNumber; excludes fields 4 to 6. */
  7: optional binary producerID,
  /** Numbers the producer's requests to this partition from 1. A repeat of one of the last 5 within 10 minutes is a duplicate. */
  8: optional i64 sequenceNumber,
  /** The previous sequence number is still unacknowledged: fail with BUSY unless it is stored. */
  9: optional bool pipelined,
  /** Store nothing: only report, in duplicate, whether this request was stored before. Requires idempotencyKey. */
  10: optional bool lookupOnly,
  /**
   * In publishMany, the request waits for and fails with only the call's earlier requests that have this flag, its partition and its key.
   * Without a key it waits for none. Delayed and idempotent requests can then share a write.
   */
  11: optional bool orderedByKey
  // Field 12 is taken: brokers tell each other in it by which partition count they chose partitionID.
}

struct TPublishResult {
  1: i16 partitionID,
  /** In the order of the messages. Empty for delayed messages, which get their ids when they are due. */
  2: list<TMessageID> ids,
  /** The request repeated an earlier one, and nothing was stored. */
  3: bool duplicate,
  /** Identifies a delayed put in cancelDelayed. */
  4: optional string handle,
  /** When a delayed put is due, in milliseconds since 1970 UTC. */
  5: optional i64 deliverAtMs,
  /** The queue's current number of partitions. */
  6: optional i32 partitions,
  /** Another broker owns the partition. Sending there saves a hop: see getQueueLocations. */
  7: optional bool forwarded,
  /** Set by publishNamed. True: a pending put had the name, and is never released. */
  8: optional bool replaced
}

/** What publishNamed adds to a TPublishRequest. Empty and zero values count as absent. */
struct TNaming {
  /** 1 to 255 bytes of UTF-8. It belongs to the request's key, and selects the partition if there is no key. */
  1: string name,
  /** If a put with this key and name is pending, store nothing and return its handle as a duplicate. The default is to replace it. */
  2: optional bool keepPending,
  /** Repeat the put at the times of this expression of five fields. */
  3: optional string cron,
  /** The IANA time zone of cron. The default is UTC. */
  4: optional string timeZone,
  /** Repeat the put at this interval, from 1 second to 366 days. Excludes cron. */
  5: optional i64 everyMs,
  /** Used only between brokers: the partition count by which the request's partition was chosen. */
  6: optional i16 partitions
}

/** The outcome of one request of publishMany or publishNamedMany. Exactly one of result and error is set. */
struct TPublishOutcome {
  1: optional TPublishResult result,
  2: optional HQueueError error,
  /** With an error: the partition that the request was for, if one had been chosen. */
  3: optional i16 partitionID
}

/** What has become of a job, or of any other message. Times are in milliseconds since 1970 UTC. */
struct TJobStatus {
  1: string jobID,
  /** scheduled, queued, running, retrying, succeeded, dead, skipped or unknown. */
  2: string state,
  /** One word that says more about the state, such as paused, expires or not_found. New values may be added. */
  3: optional string reason,
  /** The attempts so far, including one that is running. */
  4: i32 attempts,
  /** The error of the last failed attempt, unless the job has succeeded since. It is left out for a caller that may not monitor. */
  5: optional string error,
  /** The worker or the URL of the latest attempt. It is left out for a caller that may not monitor. */
  6: optional string worker,
  /** When the latest attempt began. */
  7: optional i64 startedAtMs,
  /** When the job succeeded, became a dead letter or was skipped. */
  8: optional i64 finishedAtMs,
  /** When a scheduled job, or the next attempt, is due. */
  9: optional i64 dueAtMs,
  /** The subscriber that this is about, once the job has entered its partition. */
  10: optional Text subscriber
}

/** The result of cancelJob or retryJob. */
struct TJobChange {
  /** False if the job's state does not allow the change. */
  1: bool applied,
  /** The job's status afterwards. */
  2: TJobStatus status
}

/** How many jobs are in each state of TJobStatus. */
struct TJobCounts {
  /** Delayed jobs, without schedules. Absent for a single task, because they are not counted by task. */
  1: optional i64 scheduled,
  2: i64 queued,
  3: i64 running,
  4: i64 retrying,
  5: i64 dead,
  /** The subscriber is paused, or the task that was asked for. */
  6: bool isPaused
}

/** A delayed put that has not entered its partition yet. */
struct TDelayedPut {
  1: string handle,
  2: i16 partitionID,
  /** Milliseconds since 1970 UTC. */
  3: i64 deliverAtMs,
  4: i32 messages,
  5: i64 bytes,
  /** The topic of the first message. */
  6: optional binary topic,
  /** The name and the key of a named put. They are left out for a caller that may neither produce nor consume. */
  7: optional string name,
  8: optional binary key,
  /** A schedule has cron and timeZone, or everyMs. Its deliverAtMs is the next occurrence. */
  9: optional string cron,
  10: optional string timeZone,
  11: optional i64 everyMs,
  /** The put's first message, if findNamed was asked for it. */
  12: optional TMessage message,
  /** From selectDelayed: how many of its messages match. */
  13: optional i32 matching,
  /** For a schedule: the job id of its latest occurrence, and when that was released. Absent if it has not run, or that is not known. */
  14: optional string lastJobID,
  15: optional i64 lastRunAtMs,
  /** For a schedule that the workers' code no longer declares: since when it has not been released. It keeps its deliverAtMs. */
  16: optional i64 suspendedAtMs
}

/** A push that a worker received from a former owner or on a former stream, and whose result that broker may not have. */
struct TRunningJob {
  /** Chosen by the worker for its TPushResult. It is negative, so that it differs from the broker's ids, and unique within the stream. */
  1: i64 pushID,
  2: i16 partitionID,
  /** The messages that the worker holds, in order. */
  3: list<TMessageID> ids,
  /** How long the worker has held them. This counts towards max-run-time. */
  4: i64 runningMs,
  /** As in the original TPush. */
  5: i32 attempt,
  /** As in the original TPush. A run that has ended does not count if its messages were replayed after that push. */
  6: optional i64 epoch,
  /** The run has already ended, and its result follows. */
  7: optional bool ended
}

/** Results that a worker sent on a stream that has ended, and that the broker may not have received or stored. */
struct TFinishedJobs {
  1: i16 partitionID,
  /** As in the TPush of these messages. */
  2: i64 epoch,
  /** Runs of ids in any order, each of 12 bytes, big-endian: a timestamp (8), the first sequence number (2) and an unsigned count (2). */
  3: binary runs,
  /** A TPushFailure: FAILED or REJECTED, for a single message. Absent or 0: the messages were consumed. */
  4: optional i32 failure,
  /** With `failure`: which attempt of the message it was, from 1. */
  5: optional i32 attempt,
  /** With `failure`: as in TPushResult. */
  6: optional string reason,
  /** Without `failure`: TPushResult.succeededTo has covered all of these messages. */
  7: optional bool succeeded
}

/** A task that a worker can run, with its policy. Policies are not stored: that of the worker that gets a job applies. */
struct TTask {
  /** The topic of its jobs. */
  1: binary topic,
  /** A job fails or times out at most this often, even during an outage. At least 1. Absent: max-attempts and its rules. */
  2: optional i32 attempts,
  /** These three replace retry-min, retry-max and max-run-time. Each time in this struct is from 1 ms to 365 days. */
  3: optional i64 retryMinMs,
  4: optional i64 retryMaxMs,
  5: optional i64 timeoutMs,
  /** A job that has been due for longer than this when it would start is skipped. */
  6: optional i64 expiresMs,
  /** An occurrence of a schedule is skipped if a later one is waiting. */
  7: optional bool skipsMissed
}

/** A schedule that a worker's code declares for one of its tasks. */
struct TDeclaredSchedule {
  1: binary topic,
  2: string name,
  /** Empty means none. */
  3: Text key
}

/** Registers an endpoint through a broker, for subscribers without a ZooKeeper client. */
struct TRegistration {
  1: Text subscriber,
  /** host:port of the subscriber's HQueueSubscriberService, as the broker reaches it. */
  2: string address,
  /** Only messages of these topics. Empty: those that the operator set for the subscriber, or all. */
  3: list<binary> topics,
  /** Only these partitions. Empty: those that the operator set for the subscriber, or all. */
  4: list<i16> partitions,
  /**
   * Where a new subscriber starts: an id (1700000000000:12), epoch milliseconds, RFC 3339, -10m, earliest or latest.
   * Absent: earliest for tasks, for celery and for a queue's first subscriber unless its filter has headers, and latest for any other.
   * Ignored if the subscriber has a checkpoint.
   */
  5: optional string startPosition,
  /** Per-partition start positions, which override startPosition. */
  6: optional map<i16, string> partitionStartPositions,
  /** auto, buffered or framed. Absent: auto. */
  7: optional string transport,
  /** auto, binary or compact. Absent: auto. */
  8: optional string protocol,
  /** The most calls or pushes in flight from each broker: auto, or 1 to 256. Absent: the subscription's setting. */
  9: optional string connections,
  /** The endpoint also serves HQueueStreamService, framed and binary. Brokers that support streams then use one. */
  10: optional bool acceptsStream,
  /** `connections` is the SDK's default and not the application's choice, so a number in the subscription's options overrides it. */
  11: optional bool connectionsIsDefault,
  /**
   * The queueID from the reply to this consumer's previous registration. If the queue has been created again since then, a new subscriber
   * starts at its first message, whatever the start positions say.
   */
  12: optional string queueID,
  /**
   * The options in the consumer's code, as in TSubscriberSpec. A process that starts also applies them to an existing subscriber, unless
   * an operator has set them or they loosen its order. What does not apply is a warning in the reply and in the status.
   */
  13: optional map<string, string> options,
  /**
   * Makes an attached consumer a worker, whose pushes last as long as its heartbeats do, up to max-run-time. The id is random, has at most
   * 64 letters, digits and dashes, and is the same on all of the worker's streams.
   */
  14: optional string workerID,
  /** The jobs that the worker still holds. A broker ignores those of other brokers' partitions, and cancels those that it has given up. */
  15: optional list<TRunningJob> running,
  /** The filter of a new subscriber. An existing one must have the same topics and filter. Requires a method of HQueueFilterService. */
  16: optional TFilter filter,
  /**
   * The consumer runs tasks, so a new subscriber defaults to give-up-after=ttl and, with ordering=key, to keyless=parallel. `options`
   * overrides both. Ignored without a warning if the subscriber exists.
   */
  17: optional bool runsTasks,
  /**
   * The worker gets only the jobs of these tasks, of which there may be up to 10,000. It runs a push's messages one by one, and stops at
   * the first failure. Absent, or empty without runsTasks: it gets every message. Requires workerID.
   */
  18: optional list<TTask> tasks,
  /** The worker's recent results, so that those jobs do not run again. Requires workerID. */
  19: optional list<TFinishedJobs> finished,
  /**
   * Marks an additional attachment of a process, which gives a task slots of its own. It is the workerID of the process's main attachment,
   * even if that does not attach. Empty means absent. Requires workerID.
   */
  20: optional string mainWorkerID,
  /**
   * A worker's number of slots, if it is above 256. The limit is 10,000. `connections` is then 256.
   * Requires workerID.
   */
  21: optional i32 slots,
  /** The schedules that the worker's code declares, which may be none. Absent: the worker does not say. Requires tasks. */
  22: optional list<TDeclaredSchedule> schedules,
  /**
   * The process replaces one that had the same options, as a supervisor's child does. It is no deployment, so its options change no
   * existing subscriber. A registration with a queueID never does either.
   */
  23: optional bool isReplacement
}

struct TRegistered {
  /** Identifies this registration in renew and unsubscribe. */
  1: i64 registrationID,
  /** The registration expires unless it is renewed within this many milliseconds. */
  2: i64 lifetimeMs,
  /** Pass this in the next TRegistration. */
  3: optional string queueID,
  /** Sentences for the consumer's log, for example that its topics make the subscriber skip waiting messages. */
  4: optional list<string> warnings
}

/** What a consumer that registers itself in ZooKeeper writes to its nodes. */
struct TPrepared {
  /** Empty: all. */
  1: list<binary> topics,
  /** Empty: all. */
  2: list<i16> partitions,
  /** As in TRegistered. */
  3: string queueID,
  4: optional list<string> warnings
}

/** Tells a client which installation a connection leads to. */
struct TIdentity {
  /** An opaque value that all brokers of a cluster share. A standalone broker has a new one after each start. */
  1: string clusterID,
  /** The name of the broker that answered. */
  2: string broker,
  /** The createdMs of the queue, if it exists. */
  3: optional i64 queueCreatedMs
}

/** The start of an attached consumer's stream. */
struct TAttached {
  /** host:port of this broker, as it appears in `owners`. */
  1: string address,
  /** The addresses of the brokers that own the consumer's partitions. The consumer attaches to each of them. */
  2: list<string> owners,
  /** Each side sends a frame at least this often. The consumer gives up after 5 intervals of silence, the broker after 10. */
  3: i32 heartbeatMs,
  /** Pass this in the next TRegistration. */
  4: optional string queueID,
  /** As in TRegistered. */
  5: optional list<string> warnings,
  /** With connectionsIsDefault: how many pushes the consumer should run at a time. This is the subscription's number, or else its own. */
  6: optional i32 connections,
  /** The broker treats this consumer as a worker. Otherwise the consumer must not send `running`, `slots` or `kept`. */
  7: optional bool worker,
  /** The broker follows TRegistration.tasks. */
  8: optional bool knowsTasks,
  /** The broker follows TRegistration.slots, and this is the number in effect. */
  9: optional i32 slots
}

/** Messages of one partition, in order, pushed on a stream. */
struct TPush {
  /** Unique within the stream. */
  1: i64 pushID,
  2: Text queueName,
  3: i16 partitionID,
  /** Which attempt this is, from 1. A message that has failed before is pushed alone. */
  4: i32 attempt,
  /** The order to keep: partition, key or none (also with concurrency-per-key or keyless). Treat any other value as partition. */
  5: string ordering,
  /** Empty: a health check. Answer it at once, with consumed = 0. */
  6: list<TMessage> messages,
  /** Whether this is the last attempt of these messages. Present only if the broker applies the policies of TRegistration.tasks. */
  7: optional bool lastAttempt,
  /** An opaque value, never 0, that asks a worker to remember the results of this push for TFinishedJobs. */
  8: optional i64 epoch,
  /**
   * One of the messages may have run before: it has failed, its result was lost with a worker or a broker, or a command repeats it.
   * It can be true for a first run. Only workers get this field.
   */
  9: optional bool mayHaveRun
}

/** Values of TPushResult.failure. */
enum TPushFailure {
  /** The message is retried after a backoff, and this counts as an attempt. */
  FAILED = 1,
  /** The message is retried without counting an attempt. */
  BUSY = 2,
  /** The message can never be consumed, and becomes a dead letter at once. */
  REJECTED = 3
}

/** The answer to a push. */
struct TPushResult {
  1: i64 pushID,
  /** How many messages were consumed, counted from the first. 0 means none. */
  2: i32 consumed,
  /** A TPushFailure: what happened to the first message that was not consumed. Absent or unknown: FAILED, unless all were consumed. */
  3: optional i32 failure,
  /** Why, for the status and the dead letter. The broker keeps the first 1,024 bytes, as one line. */
  4: optional string reason,
  /** With BUSY: retry that message after this many milliseconds. Only what is ordered behind it waits. */
  5: optional i64 retryAfterMs,
  /**
   * The worker keeps this many messages after the consumed ones, and gives back the rest, which it has not started.
   * Above 0, the push now consists of the kept messages alone, and needs another result. 0 with FAILED and a reason means that the last
   * consumed job has failed, but gets no retry or dead letter. Otherwise `failure` is ignored.
   */
  6: optional i32 kept,
  /** With FAILED or REJECTED: a stack trace, for the list of attempts. The broker keeps the first and the last 2,048 bytes. */
  7: optional string trace,
  /**
   * The jobs of this push up to and including this one have all succeeded. Only a worker of the subscriber `celery` has to say so: for any
   * other subscriber, a consumed job has succeeded.
   */
  8: optional TMessageID succeededTo
}

/** A job that has failed, and that its task's expiresMs or skipsMissed has then skipped instead of retrying it. */
struct TSkippedJob {
  /** Its id, partition and topic. It has no value and no headers. */
  1: TMessage message,
  /** The number of its last attempt, from 1. */
  2: i32 attempt,
  /** Why it was skipped, and its last error. */
  3: string reason,
  /** The stack trace of that error, if the broker still has it. */
  4: optional string trace
}

/** What a broker sends on a stream. A frame without fields is a heartbeat. */
struct TBrokerFrame {
  1: optional list<TPush> pushes,
  /** The pushIDs of earlier pushes that have timed out. Their results are ignored, and their messages are pushed again. */
  2: optional list<i64> cancelled,
  /** Replaces TAttached.owners. */
  3: optional list<string> owners,
  /** Why the broker closes the stream after this frame. */
  4: optional HQueueError error,
  /** Replaces TAttached.connections. */
  5: optional i32 connections,
  /** The pushIDs of a worker's pushes whose partition has left this broker. The worker lets them run, and names them to the new owner. */
  6: optional list<i64> moved,
  /** The worker logs each of these as a final failure. It has their tasks, but another worker may have run them. */
  7: optional list<TSkippedJob> skipped
}

/** What a consumer sends on a stream. A frame without fields is a heartbeat. */
struct TConsumerFrame {
  /** In any order. */
  1: optional list<TPushResult> results,
  /** An attached consumer is leaving. The broker stops pushing, waits for the results, stores the checkpoints and closes the stream. */
  2: optional bool detach,
  /** As in TRegistration, for a broker to which the worker is already attached. It is read before `results`. */
  3: optional list<TRunningJob> running,
  /** The most pushes that a worker takes on this stream from now on, because its other threads are busy. It may be 0. */
  4: optional i32 slots,
  /** As in TRegistration, for a broker to which the worker is already attached. It adds to the earlier lists. */
  5: optional list<TFinishedJobs> finished
}

/**
 * Served by a listening subscriber that has registered with acceptsStream.
 */
service HQueueStreamService {
  /** After the reply, the connection is a stream as with HQueueService.attach, but without heartbeats. */
  void openStream()
}

/** A pull consumer's request. */
struct TFetch {
  /**
   * Where to begin: an id (inclusive), epoch milliseconds, RFC 3339, -10m, earliest or latest. Absent: the subscriber's
   * checkpoint.
   */
  1: optional string position,
  /** The subscriber whose checkpoint and topics apply. If absent, a position is required. */
  2: optional Text subscriber,
  /** The maximum number of messages, 1 to 100000. */
  3: i32 maxMessages,
  /** How long to wait for the first message if there is none, in milliseconds, 0 to 30000. */
  4: i64 waitMs,
  /** Only messages of these topics; absent or empty: those of the subscriber, or all. */
  5: optional list<binary> topics,
  /**
   * Continues an earlier fetch: its committedID, with its nextID as the position. If a seek has moved the subscriber back since, the
   * position is ignored and this fetch starts at the checkpoint.
   */
  6: optional TMessageID committedID,
  /** With a subscriber, the topics and the filter must be the subscriber's. Requires fetchFiltered. */
  7: optional TFilter filter,
  /**
   * For a consumer that stores its own position: asks whether messages were removed before it read them. Pass the mark of the reply whose
   * nextID is the position. Without such a reply, pass 2 if the position is the id of a message, 3 to expect every message that the
   * partition ever had, and otherwise 1.
   */
  8: optional i64 mark,
  /** Lowers the size limit of the reply, which may then be as small as half of this although more messages are stored. */
  9: optional i32 maxBytes
}

struct TFetched {
  /** In order. Empty: the wait timed out. At most 8 MiB, unless a single message is larger. */
  1: list<TMessage> messages,
  /** Where the next fetch starts. Commit it after processing these messages. */
  2: TMessageID nextID,
  /** The subscriber's committed position, for commitFetched. Absent if the request had a position and no committedID. */
  3: optional TMessageID committedID,
  /** The number of messages, of any topic, that were skipped because they are damaged on the broker's disk. Absent: none. */
  4: optional i64 damaged,
  /** Belongs to nextID: see TFetch.mark. This field and the following ones are present only if the request had a mark. */
  5: optional i64 mark,
  /** In how many places unread messages of any topic are missing: expired, dropped, truncated or damaged. Absent: none. */
  6: optional i64 gaps,
  /** Present at the end of the partition: every put that was acknowledged by this time, on the owner's clock, is before nextID. */
  7: optional i64 caughtUpMs,
  /** The number of messages of any topic from nextID on, if it is known. */
  8: optional i64 remaining
}

/** Messages that a scanner has skipped because they are no longer readable. Covers all topics. */
struct TScanReport {
  /** Messages that have expired, or were dropped by the size limit. Includes the broker's read-ahead. */
  1: i64 expired,
  /** Messages whose bytes on the broker's disk are damaged. */
  2: i64 damaged
}

/**
 * The gateway, served by every broker. Any broker accepts any call and forwards it to the owner of the partition.
 */
service HQueueService {
  /** Opens a scanner on one partition. */
  ScannerID messageScannerOpen(1: Text queueName, 2: i16 partitionID, 3: TMessageScan messageScan) throws (1: HQueueError error),
  /** The next message; at the end, a TMessage without an id. The scanner stays open: later messages may follow. */
  TMessage messageScannerGet(1: ScannerID id) throws (1: HQueueError error),
  /** Up to nbMessages (1 or more) messages and 8 MiB; an empty list at the end. */
  list<TMessage> messageScannerGetList(1: ScannerID id, 2: i32 nbMessages) throws (1: HQueueError error),
  /** Releases the scanner. */
  void messageScannerClose(1: ScannerID id) throws (1: HQueueError error),
  /** Puts a message into its partitionID if that is set, otherwise into a random partition. Durable when it returns. */
  void putMessage(1: Text queueName, 2: TMessage tMessage) throws (1: HQueueError error),
  /** Puts the messages into one random partition, in order. */
  void putMessages(1: Text queueName, 2: list<TMessage> tMessages) throws (1: HQueueError error),
  /** Puts a message into the given partition. */
  void putMessageWithPid(1: Text queueName, 2: i16 partitionID, 3: TMessage tMessage) throws (1: HQueueError error),
  /** Puts the messages into the given partition, in order. Atomic with the log store; with HBase, a failed put may store some of them. */
  void putMessagesWithPid(1: Text queueName, 2: i16 partitionID, 3: list<TMessage> tMessages) throws (1: HQueueError error),
  /** host:port of the owner of each partition, in the order of the partitions. */
  list<Text> getQueueLocations(1: Text queueName) throws (1: HQueueError error),
  /**
   * host:port of the server that stores each partition, in partition order: the region server with HBase, otherwise as in
   * getQueueLocations. Batch jobs use it for data locality.
   */
  list<Text> getDataLocations(1: Text queueName) throws (1: HQueueError error),

  /** Like putMessagesWithPid, but returns the ids. Partition -1 selects a random one. */
  TPutResult putMessagesForIds(1: Text queueName, 2: i16 partitionID, 3: list<TMessage> tMessages) throws (1: HQueueError error),
  /** Registers a subscriber's endpoint. Renew the registration before it expires. */
  TRegistered subscribe(1: Text queueName, 2: TRegistration registration) throws (1: HQueueError error),
  /** Extends a registration. NOT_FOUND: it has expired, subscribe again. */
  void renew(1: i64 registrationID) throws (1: HQueueError error),
  /**
   * Pulls messages from a partition, waiting for the first one if there is none. Create the subscriber first with addSubscriber,
   * without an address. WRONG_STATE: the subscriber has an endpoint, to which its messages are pushed, or topics that the fetch leaves out.
   */
  TFetched fetch(1: Text queueName, 2: i16 partitionID, 3: TFetch what) throws (1: HQueueError error),
  /** Marks all messages before `nextID` as consumed. Only seekSubscriber moves a checkpoint back. Durable when it returns. See commitFetched. */
  void commit(1: Text queueName, 2: Text subscriber, 3: i16 partitionID, 4: TMessageID nextID) throws (1: HQueueError error),
  /** Ends a registration; the checkpoint stays. Returns when no call to its endpoint is in flight any more, or after 10 s. */
  void unsubscribe(1: i64 registrationID) throws (1: HQueueError error),
  /** Counts the messages that the scanner skipped. Call it after messageScannerGetList, on the same connection, to check that a scan is complete. */
  TScanReport messageScannerReport(1: ScannerID id) throws (1: HQueueError error),
  /** Identifies the caller for the rest of this connection. Not needed with a client certificate. */
  void authenticate(1: string token) throws (1: HQueueError error),
  /** Does nothing, and answers at once. Throws OFFLINE with NO_SESSION if the broker has no ZooKeeper session. */
  void ping() throws (1: HQueueError error),
  /** Stores messages, with optional key partitioning, deduplication and delay. Durable when it returns. */
  TPublishResult publish(1: Text queueName, 2: TPublishRequest request) throws (1: HQueueError error),
  /** Up to `limit` pending delayed puts, earliest first. `afterHandle` is the last handle of the previous page, or empty. */
  list<TDelayedPut> listDelayed(1: Text queueName, 2: string afterHandle, 3: i32 limit) throws (1: HQueueError error),
  /** Cancels a delayed put. NOT_FOUND: it was already released or cancelled. */
  void cancelDelayed(1: Text queueName, 2: string handle) throws (1: HQueueError error),
  /** Like commit, with the ids of a TFetched. Changes nothing and returns false if a seek has moved the subscriber back since that fetch. */
  bool commitFetched(1: Text queueName, 2: Text subscriber, 3: i16 partitionID, 4: TMessageID nextID, 5: TMessageID committedID)
      throws (1: HQueueError error),
  /**
   * Like publish for each request, in one round trip; returns their outcomes in the same order. Requests for one partition are stored in
   * order, and once one of them fails, so do the later ones. Other partitions are not affected. An exception applies to all requests.
   * At most 32,768 requests.
   */
  list<TPublishOutcome> publishMany(1: Text queueName, 2: list<TPublishRequest> requests) throws (1: HQueueError error),
  /**
   * Attaches a consumer that needs no port, and creates the subscriber if its name is new. After a successful reply, the connection is
   * a stream in the framed transport and the binary protocol: each frame holds one TBrokerFrame or TConsumerFrame, without a message
   * header. The broker pushes the partitions that it owns. The registration's address, transport and protocol are ignored.
   *
   * consumerID names the process: 1 to 128 of [A-Za-z0-9_.-], unique, and the same at every broker. It replaces an earlier stream of that name.
   */
  TAttached attach(1: Text queueName, 2: TRegistration registration, 3: string consumerID) throws (1: HQueueError error),
  /**
   * Identifies the cluster, and answers at once. Call it first on every connection to an address that a broker named, and compare the
   * result with that of a configured broker. The queue's name may be empty, and the queue need not exist.
   */
  TIdentity identify(1: Text queueName) throws (1: HQueueError error),
  /** Creates or changes the subscriber as `subscribe` does, but registers no endpoint. For consumers that write their own znodes. */
  TPrepared prepareSubscriber(1: Text queueName, 2: TRegistration registration) throws (1: HQueueError error),
  /**
   * Lets the broker answer this connection's puts and commits in any order, so that one queue cannot delay another. Returns how many calls
   * may be in flight. For SDKs: a generated client expects its replies in order.
   */
  i32 reorderReplies() throws (1: HQueueError error),
  /** Divides this connection into channels, each of which can attach a consumer (sdk/protocol.md). Returns how many may be open. */
  i32 openChannels() throws (1: HQueueError error),
  /**
   * Like publish, for a delayed put with a name, or a schedule. At most one put per key and name is pending. The request needs a delay, a
   * time or a schedule, and excludes partitionID, idempotencyKey and producerID. Its key has at most 1,024 bytes. A schedule has one message.
   * EXISTS: in a queue of jobs, the name belongs to another task, or a single job has the name of a schedule.
   */
  TPublishResult publishNamed(1: Text queueName, 2: TPublishRequest request, 3: TNaming naming) throws (1: HQueueError error),
  /**
   * publishNamed for many requests, with the limits of publishMany. The lists have the same length, and each request has an outcome.
   * Requests of one key, or of one name if they have no key, take effect in order: after one has failed, the later ones fail with
   * EARLIER_FAILED.
   */
  list<TPublishOutcome> publishNamedMany(1: Text queueName, 2: list<TPublishRequest> requests, 3: list<TNaming> namings)
    throws (1: HQueueError error),
  /**
   * Cancels the pending put or schedule with this name and key, and returns whether there was one. An empty key means none.
   * INVALID: there is none, and the name is the id of a job.
   */
  bool cancelNamed(1: Text queueName, 2: string name, 3: Text key) throws (1: HQueueError error),
  /** The pending put or schedule with this name and key, or an empty list. */
  list<TDelayedPut> findNamed(1: Text queueName, 2: string name, 3: Text key, 4: bool withMessage) throws (1: HQueueError error),
  /** Like listDelayed, for schedules only. A schedule that comes due between two pages can be on both. */
  list<TDelayedPut> listSchedules(1: Text queueName, 2: string afterHandle, 3: i32 limit) throws (1: HQueueError error),
  /**
   * Compares a rule with that of the pending put with this name and key, regardless of spelling. Returns a description of the stored rule
   * if it differs, and otherwise an empty string. Empty and zero arguments count as absent.
   */
  string compareSchedule(1: Text queueName, 2: string name, 3: Text key, 4: string cron, 5: string timeZone, 6: i64 everyMs)
    throws (1: HQueueError error),
  /**
   * What has become of a job for one subscriber. An empty subscriber selects the one that is furthest from finishing the job, among those that
   * want it. A jobID is PARTITION-TIMESTAMP-SEQUENCE in decimal, or the handle of a delayed put, with .N for its message N after the first.
   * INVALID: the id is malformed. While the job's partition is offline, the error is retryable.
   */
  TJobStatus getJobStatus(1: Text queueName, 2: string jobID, 3: Text subscriber) throws (1: HQueueError error),
  /**
   * Cancels an unfinished job, and interrupts it if it is running. An empty subscriber means tasks. If it is applied, the job is skipped with
   * the reason cancelled, and is not pushed again. A repeated call is applied too, so the call can be repeated after any retryable error.
   * It needs the grant operate. For a scheduled job, produce is enough, and for a due one, consume for the subscriber.
   */
  TJobChange cancelJob(1: Text queueName, 2: string jobID, 3: Text subscriber) throws (1: HQueueError error),
  /**
   * Like getJobStatus, but waits up to waitMs, and at most 20 s, while the job is scheduled, queued, running or retrying. It returns early
   * if a later call on its connection would have to wait for it. An empty subscriber means tasks.
   */
  TJobStatus awaitJob(1: Text queueName, 2: string jobID, 3: Text subscriber, 4: i32 waitMs) throws (1: HQueueError error),
  /**
   * Counts the jobs of one task, or of all if `task` is empty, from the figures of subscriberStatus. An empty subscriber means tasks.
   * While a partition is offline, the error is retryable.
   */
  TJobCounts countJobs(1: Text queueName, 2: Text subscriber, 3: binary task) throws (1: HQueueError error)
}

/** The settings of a new queue. */
struct TQueueSpec {
  1: Text name,
  /** 1 to 32767. */
  2: i32 partitions,
  /** Seconds, 1 or more: how long a message is kept, unless a subscriber holds it. */
  3: i64 ttlSeconds,
  /** Configuration keys of the original HQueue. Keys that begin with hbase. are stored and shown; others are rejected. */
  4: map<string, string> configuration,
  /** The size limit in message bytes, over all partitions. Absent: no limit. */
  5: optional i64 maxBytes,
  /** The policy at the size limit: reject (puts fail; the default) or drop_oldest. */
  6: optional string whenFull,
  /** With drop_oldest: keep unconsumed messages, and reject puts instead. Absent: false. */
  7: optional bool keepUnread,
  /** Take over the stored messages of an earlier queue of this name whose metadata was lost. Absent: false. */
  8: optional bool adopt,
  /** How long an idempotency key is remembered, in milliseconds. Absent: 2 minutes. */
  9: optional i64 dedupWindowMs,
  /** How messages are stored: none or zstd. Absent: none, unless the configuration has hbase.hqueue.compression. */
  10: optional string compression,
  /** jobs: a task layer creates it, so it is a problem if it has messages and no subscriber. Other values are ignored. */
  11: optional string purpose,
  /** Nobody has chosen ttlSeconds: it is the client's default. Absent: false. */
  12: optional bool ttlIsDefault
}

struct TQueueDescription {
  1: Text name,
  2: i32 partitions,
  3: i64 ttlSeconds,
  /** enabled or disabled */
  4: string state,
  5: map<string, string> configuration,
  /** Milliseconds since 1970 UTC. */
  6: i64 createdMs,
  /** Settings that have no effect on the store in use. */
  7: list<string> notices,
  /** As in TQueueSpec. */
  8: optional i64 maxBytes,
  9: optional string whenFull,
  10: optional bool keepUnread,
  /** With HBase: the table, regions, TTL, compression and attributes. Only describeQueue sets it. */
  11: optional map<string, string> stored,
  /** As in TQueueSpec. */
  12: optional i64 dedupWindowMs,
  13: optional string compression
}

/** The settings of a new subscription. Absent options have the defaults that `hqueue add_subscriber --help` shows. */
struct TSubscriberSpec {
  1: Text name,
  /** Fixed endpoints: host:port, tls://host:port or webhook URLs. Empty: the subscriber pulls or registers. */
  2: list<string> addresses,
  3: list<binary> topics,
  4: list<i16> partitions,
  /** As in TRegistration. */
  5: optional string startPosition,
  /** Option names and values as on the command line, without the dashes: "call-timeout" -> "5s". */
  6: map<string, string> options,
  /** Signing secrets for webhook addresses (whsec_...). Never returned by any method. */
  7: optional list<string> secrets,
  /** A consumer is creating its own subscriber, so a later registration that names no topics or partitions gets all of them. */
  8: optional bool fromConsumer,
  /** Requires addSubscriberFiltered. */
  9: optional TFilter filter
}

/** Identifies a dead letter by its original partition and id. */
struct TDeadLetterID {
  1: i16 partition,
  2: TMessageID id
}

struct TRedriven {
  /** Accepted by the subscriber, and removed from the dead letters. */
  1: i32 accepted,
  /** More dead letters remain, and none has failed: call again. */
  2: bool more,
  /** Why the redrive stopped early, or why the first dead letter failed. Those that were not accepted are kept. */
  3: optional string error,
  /** Dead letters that failed again, or whose partition is offline. */
  4: optional i32 failed,
  /** The call ran out of time: pass this to continueRedrive. It is an id in <queue>.dlq. */
  5: optional TMessageID resumeID
}

/** One attempt to deliver a message. */
struct TCallDetails {
  /** When it ended, RFC 3339. */
  1: string time,
  /** host:port */
  2: string endpoint,
  /** The batch's attempt number. A call that did not count as an attempt repeats the previous number. */
  3: i32 attempt,
  /** The human-readable result for this message. */
  4: string result,
  /** This and the following fields are as in TAttempt. */
  5: optional string trace,
  6: optional i64 durationMs,
  7: optional string outcome,
  8: optional i32 status
}

/** The delivery status of a message for one subscription. */
struct TMessageStanding {
  1: Text subscriber,
  /**
   * delivered, in_flight, waiting, filtered (by topic), dead_lettered, redriven (a dead letter that was accepted later), letter_gone (a dead
   * letter that was dropped or has expired), passed_over (skipped by a seek), below_checkpoint (finished, with no details available),
   * before_start (of the subscription), not_read (the subscription does not read the partition); or expired, truncated, dropped or damaged
   * before delivery. New values may be added.
   */
  2: string state,
  /**
   * Why it waits: disabled, paused, held, broken, changing, dead_letter_queue, blocked, no_endpoint, endpoint_away (unreachable), failing, retrying,
   * no_worker (has its task), busy, rate_limit, linger, call, span, window, messages (others are ahead of it) or next. New values may be added. Absent: it does not wait.
   */
  3: optional string reason,
  /** A human-readable summary. */
  4: string text,
  /** When it entered this state: the end of a finished call, or the start of one in flight. RFC 3339. */
  5: optional string time,
  /** The endpoint of that call, or the one that it waits for. */
  6: optional string endpoint,
  /** The number of attempts, including a call in flight. */
  7: optional i32 attempts,
  /** The most recent error. */
  8: optional string lastError,
  /** The oldest message that it is waiting for. */
  9: optional TMessageID behind,
  /** The number of matching messages ahead of it; an upper bound if there are many topics. */
  10: optional i64 ahead,
  /** The longest expected wait until the next attempt, in milliseconds. */
  11: optional i64 waitMs,
  /** Its id in <queue>.dlq. */
  12: optional TMessageID letterID,
  /** Up to 20 of the most recent calls that included it, oldest first. Limited to those that listAttempts still has. */
  13: list<TCallDetails> calls,
  /** `text` as it is written for a caller that may not consume: without the key, an error's causes and a webhook's response. */
  14: optional string redactedText,
  /** The state and the reason of TJobStatus. */
  15: optional string outcome,
  16: optional string outcomeReason
}

/** The storage and delivery status of a message. */
struct TExplanation {
  1: Text queueName,
  2: i16 partition,
  3: TMessageID id,
  /**
   * stored; never (no message had this id); expired, truncated, dropped (to make room), damaged; gone (one of these, or never). For a
   * handle also delayed (the put is pending), cancelled (or replaced) and unknown, which have no id. New values may be added.
   */
  4: string state,
  /** A human-readable summary. */
  5: string text,
  /** Absent: the message is not stored. */
  6: optional binary topic,
  /** Sorted by name. */
  7: list<TMessageStanding> subscriptions,
  /** With the state delayed: when the put is due, in milliseconds since 1970. */
  8: optional i64 deliverAtMs,
  /** As getJobStatus reports them for the same subscriber argument. */
  9: optional string jobID,
  10: optional string outcome,
  11: optional string outcomeReason
}

struct TAttemptQuery {
  /** Absent or empty: every outcome. */
  1: optional list<string> outcomes,
  2: optional i16 partition,
  /** A message id (1700000000000:12), a job id, or the webhook-id of a request. */
  3: optional string id,
  /** 1 to 1,000. The default is 100. */
  4: optional i32 limit,
  /** Only unsuccessful calls whose first message has this topic. With the outcome delivered, the successes that carried it. */
  5: optional binary topic,
  /** The nextCursor of the previous page. The rest of the query should be the same. */
  6: optional string cursor
}

/** One call to a subscriber. */
struct TAttempt {
  /** When it ended, in milliseconds since 1970. */
  1: i64 timeMs,
  2: i16 partition,
  /** The first and the last of the messages that the outcome applies to. */
  3: TMessageID first,
  4: TMessageID last,
  5: i32 messages,
  /** The attempt number of the first message. It repeats after a call that did not count against the message. */
  6: i32 attempt,
  7: string endpoint,
  /** delivered, failed, rejected, busy or cut_off (it got no answer, and is repeated). New values may be added. */
  8: string outcome,
  /** The HTTP status, if a webhook responded. */
  9: optional i32 status,
  10: i64 durationMs,
  11: optional string error,
  /** The webhook-id of the first request. */
  12: optional string webhookID,
  /** A redrive or a resend made the call. */
  13: bool redelivery,
  /** The topic of the first message or, for a success, of the one that the query names. */
  14: optional binary topic,
  /** The stack trace that the consumer sent. Only the newest failures keep theirs. It is left out for a caller that may not consume. */
  15: optional string trace,
  /** The job id of the first message or, for a success, of the one that the query names. */
  16: optional string jobID
}

struct TAttempts {
  /** The newest come first. */
  1: list<TAttempt> attempts,
  /** Older attempts match too. */
  2: bool more,
  /** Brokers whose attempts are missing. */
  3: list<string> warnings,
  /** Set with `more`: an opaque text, safe in a URL, that continues the list. A page can have fewer attempts than the limit and still have one. */
  4: optional string nextCursor
}

/** A message that a subscriber is working on, or that waits for its next attempt. */
struct TJob {
  1: i16 partition,
  2: TMessageID id,
  /** Absent: the message is no longer stored. */
  3: optional binary topic,
  /** Left out if the message has none or an invented one (hq-any-...), and for a caller that may not consume. */
  4: optional binary key,
  /** The number of the attempt that is running or comes next, from 1. */
  5: i32 attempt,
  /** Running: the endpoint that has it, and for how many milliseconds. */
  6: optional string worker,
  7: optional i64 runningMs,
  /** Waiting: when it is due, in milliseconds since 1970. Absent if it is blocked. */
  8: optional i64 dueMs,
  /** Waiting: retrying (it has failed), deferred (by the subscriber, or its task is paused or unknown) or blocked (it is out of attempts). New values may be added. */
  9: optional string reason,
  /** Waiting: the error of its last attempt, if that is still known. */
  10: optional string error,
  /** How many messages the call has, or how many wait with this one because they are ordered after it. It includes this one. */
  11: i64 messages,
  /** The start of its value, for display. Left out for a caller that may not consume. */
  12: optional binary arguments,
  /** Absent if the message is no longer stored. */
  13: optional string jobID
}

struct TJobs {
  /** The longest running come first. */
  1: list<TJob> running,
  /** Those that are due next come first. Messages that have not been tried yet are not listed. */
  2: list<TJob> waiting,
  /** The limit has cut that list short. */
  3: bool moreRunning,
  4: bool moreWaiting,
  /** Brokers whose jobs are missing. */
  5: list<string> warnings,
  /** From selectJobs, like the fields below: jobs that wait for their turn, roughly the oldest. Their reason is queued. */
  6: optional list<TJob> queued,
  7: optional bool moreQueued,
  /** All unfinished jobs that match, whether or not they are listed. */
  8: optional i64 matching,
  /** False: matching is a lower bound. */
  9: optional bool matchingExact
}

/** Selects the jobs that match every field that is set. At least one is required. */
struct TJobSelector {
  /** The topic, which is the name of the task. */
  1: optional binary topic,
  /** An empty key selects the jobs that have none, or an invented one (hq-any-...). */
  2: optional binary key,
  /** Lets cancelJobs and retryJobs take a selector without a topic and a key, which selects every job. */
  3: optional bool all
}

/** The result of one call of cancelJobs or retryJobs. */
struct TChangedJobs {
  /** How many jobs this call has changed, or would change. */
  1: i64 jobs,
  /** False: the count is a lower bound. All selected jobs are changed nevertheless. */
  2: bool exact,
  /** If it is set, the call has to be repeated with this cursor. */
  3: optional string cursor,
  /** From retryJobs: how many of the jobs an operator had set aside with skip. */
  4: optional i64 setAside,
  /** From retryJobs: dead jobs that were not retried, because they belong to an earlier subscriber of this name and the present match excludes them. */
  5: optional i64 leftOut,
  /** From cancelJobs: matching schedules, which are kept. */
  6: optional i64 keptSchedules,
  /** From cancelJobs: matching delayed jobs that are kept, because their put has other messages too or other subscribers get them. */
  7: optional i64 keptDelayed
}

/** A row of listJobsByState. Texts are cut to 256 bytes. The key and the arguments are left out for a caller that may not consume. */
struct TListedJob {
  1: TJobStatus status,
  2: binary task,
  3: optional binary key,
  4: optional binary arguments,
  /** When the job entered its partition. Absent for a scheduled job. */
  5: optional i64 queuedAtMs
}

struct TJobPage {
  1: list<TListedJob> jobs,
  /** If it is set, there may be further jobs, even if this page is empty. */
  2: optional string cursor,
  /** Why jobs may be missing. */
  3: list<string> warnings
}

struct TSkippedJobs {
  /** The unfinished jobs that matched. */
  1: i64 messages,
  /** How many of them are not stored as dead letters yet. The brokers go on with those, also after a restart. */
  2: i64 remaining,
  /** False: both counts are lower bounds. All matching jobs are skipped nevertheless. */
  3: bool exact,
  /** Matching delayed jobs, other than schedules. They are not skipped: see cancelDelayedJobs. */
  4: i64 delayed,
  /** False: delayed is a lower bound. */
  5: bool delayedExact
}

struct TDelayedPage {
  /** Earliest first. The list can be short or empty although the search is not complete. */
  1: list<TDelayedPut> puts,
  /** Pass it to the next call. Absent: the search is complete. */
  2: optional string cursor
}

/** The result of one call of cancelDelayedJobs. */
struct TCancelledJobs {
  1: i64 messages,
  /** Matching schedules, which are kept. */
  2: i64 schedules,
  /** Matching messages that are kept, because their put also has messages that do not match. */
  3: i64 mixed,
  /** Pass it to the next call. Absent: the search is complete. */
  4: optional string cursor
}

struct TResent {
  1: bool accepted,
  /** The call has not ended yet: repeat resendMessage to get its result. */
  2: bool running,
  /** Why the subscriber failed. */
  3: optional string error
}

struct TSkippedKey {
  /** The unfinished messages that the key had. */
  1: i64 messages,
  /** How many of them are not stored as dead letters yet. The brokers go on with those, also after a restart. */
  2: i64 remaining
}

struct TCheckpoint {
  1: i16 partition,
  /** 1700000000000:12 */
  2: string id
}

/** A key that has a large backlog or is held back. */
struct TKeyStatus {
  /** Empty for the messages without a key. */
  1: binary key,
  /** Its unfinished messages. */
  2: i64 backlog,
  /** False: backlog is a lower bound. */
  3: bool backlogExact,
  /** Why it is held back: failing, deferred or rate. New values may be added. */
  4: optional string held,
  /** The time until its next message may be sent, if that is known. */
  5: optional i64 waitMs
}

/** A partition in which a message waits for resume or skip. */
struct TBlockedPartition {
  1: i16 partition,
  /** The oldest such message. */
  2: string id,
  3: i32 attempts,
  /** The error of its last attempt. */
  4: string cause,
  /** The number of such messages. With ordering by partition, it is 1. */
  5: i64 messages
}

/** Something that an operator should know. The broker decides this, and clients only show it. */
struct TProblem {
  /** docs/status.md lists the kinds. New values may be added. */
  1: string kind,
  /** critical, warning or notice. A notice does not fail `status --check`. */
  2: string severity,
  /** A sentence, written from the fields below after those that the caller may not see were removed. It does not name the subscriber. */
  3: string text,
  /** The subject. Without a queue, it is a broker or the cluster. */
  4: optional string broker,
  5: optional string queue,
  6: optional string subscriber,
  7: optional binary topic,
  8: optional string endpoint,
  /** The partition and the id of a message that shows the problem. */
  9: optional i16 partition,
  10: optional string messageID,
  /** The parts of the sentence before and after the keys. They never quote a key or a response. */
  11: string summary,
  12: optional string detail,
  /** Each is replaced with (hidden) for a caller that may not consume. */
  13: optional list<binary> keys,
  /** The number of messages that wait because of it. */
  14: optional i64 backlog,
  /** The latest error, and its time in RFC 3339. */
  15: optional string error,
  16: optional string errorTime,
  /** The start of a webhook's response. Absent for a caller that may not consume. */
  17: optional string responseBody,
  /** It concerns every queue and names none, so a caller that may monitor any queue sees it. */
  18: optional bool affectsAllQueues
}

/** A subscriber's unfinished messages, by what they wait for. Delayed messages that are not due are not included. */
struct TWorkload {
  /** They are due, and wait only for a consumer or for their turn. */
  1: i64 ready,
  /** They are in calls. */
  2: i64 running,
  /** They wait for a retry, the end of a deferral or an operator, or are ordered after a message that does. */
  3: i64 waiting,
  /** How long the oldest ready message has been due. */
  4: double readySeconds,
  /** How many of the ready and waiting ones have failed or were deferred. */
  5: optional i64 retrying
}

/** The figures of one task. The counters start at zero when a broker starts. */
struct TTaskStatus {
  /** Absent: the sum of the tasks that have no entry of their own. */
  1: optional binary topic,
  2: i64 finished,
  /** Attempts that failed or timed out. */
  3: i64 failed,
  /** Jobs that became dead letters. */
  4: i64 dead,
  /** The time that all attempts ran. */
  5: i64 runMicros,
  /** The attempts that finished and that failed in the last few minutes. */
  6: i64 recentFinished,
  7: i64 recentFailed,
  /** The latest error, its time in RFC 3339, and the job that had it. */
  8: optional string lastError,
  9: optional string lastErrorTime,
  10: optional i16 lastErrorPartition,
  11: optional string lastErrorID,
  /** The dead letters that are stored now. */
  12: optional i64 deadLetters,
  /** Its unfinished jobs. Absent if they are not known. */
  13: optional TWorkload workload,
  /** Jobs that the task's expires or missed policy has skipped. */
  14: optional i64 skipped,
  /** Unique jobs that were skipped, because an equal one had done their work. */
  15: optional i64 duplicates
}

/** A consumer that is attached with a number of slots. */
struct TWorkerStatus {
  /** As in TSubscriptionStatus.endpoints. */
  1: string name,
  2: i32 slots,
  /** The slots that are in use. */
  3: i32 running,
  /** Absent: it takes every topic. */
  4: optional list<binary> tasks,
  /** How long it has had no free slot and finished nothing. Absent while it has a free slot. */
  5: optional i64 fullMs,
  /** An opaque value that the attachments of one process share. */
  6: optional string process,
  /** These are a task's own slots. See TRegistration.mainWorkerID. */
  7: optional bool ownSlots
}

struct TSubscriptionStatus {
  1: Text name,
  /** active, waiting (a partition has no consumer), retrying, failing (on every message), blocked (by a message), paused, held (by --hold-delivery) or broken. */
  2: string state,
  3: list<string> endpoints,
  4: list<binary> topics,
  /** Matching messages that are not consumed yet. */
  5: i64 lagMessages,
  /** False: lagMessages is an upper bound, or leaves out partitions that are not being served. */
  6: bool lagExact,
  /** Age of the oldest matching message that is not consumed yet. */
  7: double lagSeconds,
  8: i64 inFlight,
  /** The number of delivery attempts of the oldest unfinished batch. */
  9: i32 attempts,
  10: i64 delivered,
  11: i64 failed,
  12: i64 expiredMessages,
  13: i64 deadLettered,
  14: optional string lastError,
  /** RFC 3339. */
  15: optional string lastErrorTime,
  16: list<TCheckpoint> checkpoints,
  /** Conditions that need an operator's attention, as sentences. */
  17: optional list<string> warnings,
  /** With ordering by key: keys that have a failing message. The list may be truncated. */
  18: optional list<binary> blockedKeys,
  /** Connections in use, over all endpoints. */
  19: optional i32 connections,
  /** The options in effect, named as in TSubscriberSpec. */
  20: optional map<string, string> options,
  /** The average duration of recent calls, in milliseconds. */
  21: optional double callLatencyMs,
  /** The endpoints that were configured, as opposed to registered. */
  22: optional list<string> addresses,
  /** With ordering by key: up to 20 keys that are held back and up to 10 others, the largest backlog first. */
  23: optional list<TKeyStatus> keys,
  24: optional list<TBlockedPartition> blockedPartitions,
  30: optional TFilter filter,
  /** Takes the place of `topics` if the filter has prefixes. `topics` is then empty. */
  31: optional list<binary> exactTopics,
  /** The partitions that it is bound to. Empty means all. */
  32: optional list<i16> partitions,
  /** Unfinished messages that the TTL or the size limit has removed. Unlike expiredMessages, this count survives restarts. */
  33: optional i64 totalExpired,
  /** Unfinished messages that a seek, a new filter, a truncation or a task's policy has skipped. This count survives restarts too. */
  34: optional i64 totalSkipped,
  /** See pauseTopics. */
  35: optional list<binary> pausedTopics,
  /** The worst first. */
  36: optional list<TProblem> problems,
  37: optional TWorkload workload,
  /** Empty unless its workers have declared tasks. */
  38: optional list<TTaskStatus> tasks,
  39: optional list<TWorkerStatus> workers,
  /** True if the lag leaves out partitions that are offline, still opening or unreadable. lagExact is then false. */
  40: optional bool lagPartial
}

struct TPartitionStatus {
  1: i16 partition,
  2: string owner,
  /** online or offline */
  3: string state,
  4: optional string firstID,
  5: optional string lastID,
  6: i64 messages,
  7: i64 bytes,
  /** Why the partition is offline or rejects puts. */
  8: optional string reason
}

struct TQueueStatus {
  1: Text name,
  2: string state,
  3: list<TPartitionStatus> partitions,
  4: list<TSubscriptionStatus> subscriptions,
  /** Conditions that need an operator's attention, as sentences. */
  5: optional list<string> warnings,
  /** Delayed messages that have not entered their partitions yet. */
  6: optional i64 delayedMessages,
  7: optional i64 delayedBytes,
  /** The number of stored dead letters, for each subscriber that has any. */
  8: optional map<string, i64> deadLetters,
  /** When each subscriber's oldest dead letter was stored, in milliseconds since 1970 UTC. */
  9: optional map<string, i64> oldestDeadLetters,
  /** How many of the delayed messages are schedules. */
  10: optional i64 schedules,
  /** The worst first, including those of its subscribers. */
  11: optional list<TProblem> problems,
  /** At least this many more were left out. */
  12: optional i64 omittedProblems
}

struct TBrokerStatus {
  1: string name,
  2: string address,
  /** online or offline */
  3: string state,
  /** Its ZooKeeper session id, as ZooKeeper's own tools show it; absent without ZooKeeper. */
  4: optional string session,
  /** The number of partitions assigned to it, over all queues. */
  5: optional i32 partitions,
  /** Whether it is the broker that assigns partitions. */
  6: optional bool balancer,
  /** The release that it runs, such as 0.2.0; absent while it is offline. */
  7: optional string version
}

struct TQueueSummary {
  1: Text name,
  2: i32 partitions,
  3: i32 offline,
  4: i32 subscriptions,
  5: i64 lagMessages,
  /** Messages stored and delivered since the brokers opened the queue. Sample them to get rates. */
  6: optional i64 putMessages,
  7: optional i64 deliveredMessages,
  /** Subscriptions that need attention, without their checkpoints, keys and blocked partitions. */
  8: optional list<TSubscriptionStatus> unhealthy,
  /** As in TQueueStatus. */
  9: optional map<string, i64> deadLetters,
  /** The largest lagSeconds of its subscriptions. */
  10: optional double lagSeconds,
  /** enabled or disabled */
  11: optional string state,
  /** At least this many of its problems were left out of TClusterStatus.problems. */
  12: optional i64 omittedProblems,
  /** As in TSubscriptionStatus. */
  13: optional bool lagPartial
}

/** The rows for one queue in an application's outbox. */
struct TOutboxBacklog {
  /** The hosts and the name of the database. */
  1: string database,
  /** The queue may not exist. */
  2: string queue,
  3: i64 waiting,
  /** The age of the oldest waiting row. */
  4: double oldestSeconds,
  /** Rows that were rejected permanently. */
  5: i64 failed,
  /** The error that keeps the rows waiting. */
  6: optional string cause,
  /** The TErrorCode of that error. */
  7: optional i32 code
}

struct TClusterStatus {
  1: list<TBrokerStatus> brokers,
  2: list<TQueueSummary> queues,
  /** Why this status may be incomplete or stale: a broker or the metadata store does not answer, or the caller may monitor no queue. */
  3: optional string trouble,
  /** Conditions that need an operator's attention, as sentences. */
  4: optional list<string> warnings,
  /** The caller lacks the grant monitor:*, so only some queues and their warnings are included. */
  5: optional bool partial,
  /** For brokers: the warnings that concern one queue, by its name. Those under the empty name concern every queue. */
  6: optional map<string, list<string>> queueWarnings,
  /** The queues that have waiting or failed rows in an outbox. */
  15: optional list<TOutboxBacklog> outbox,
  /** The worst first. */
  16: optional list<TProblem> problems
}

/** A backup that is ready to be read. */
struct TBackup {
  1: i64 id,
  /** The number of files, which counts the file named format twice, and their total size. */
  2: i32 files,
  3: i64 totalBytes
}

/** A backup that may lack the messages of some queues. */
struct TPartialBackup {
  1: TBackup backup,
  /** The names of the queues that were left out, each with the reason. */
  2: map<string, string> skippedQueues
}

/** A piece of one file of a backup. An empty file has one empty part. */
struct TBackupPart {
  /** Relative to the data directory. */
  1: string path,
  2: i64 fileBytes,
  3: i64 offset,
  4: binary data
}

/** The partitions of one queue that a decommissioned broker owned. */
struct TLostPartitions {
  1: Text queueName,
  2: list<i16> partitions
}

/** New settings for a queue, as in TQueueSpec. Absent fields keep their values. */
struct TQueueChanges {
  /** Can only grow. */
  1: optional i32 partitions,
  2: optional i64 ttlSeconds,
  /** 0 removes the limit. */
  3: optional i64 maxBytes,
  4: optional string whenFull,
  5: optional bool keepUnread,
  6: optional i64 dedupWindowMs,
  /** Applies to new messages. */
  7: optional string compression
}

/** New settings for a subscriber, as in TSubscriberSpec. Absent fields keep their values; a list replaces the old one. */
struct TSubscriberChanges {
  1: optional list<string> addresses,
  2: optional list<binary> topics,
  3: optional map<string, string> options,
  4: optional list<string> secrets,
  /** Absent fields keep their values, except that new `topics` also replace the prefixes. Requires updateSubscriberFiltered. */
  5: optional TFilter filter,
  /** Options that the operator no longer chooses. Each gets its value in the code of the consumer that started last, or its default. */
  6: optional list<string> resetOptions
}

/** The effect that a seek would have. */
struct TSeekPreview {
  /** Messages that would be delivered again. */
  1: i64 replayed,
  /** Messages that would never be delivered. */
  2: i64 skipped,
  /** False: the counts are upper bounds. */
  3: bool exact
}

/** The unfinished messages that a seek or a change of the filter skips. */
struct TSkippedMessages {
  1: i64 messages,
  /** False: not all of them could be counted. */
  2: bool exact,
  /** A sentence that says how to get them back. Absent if it is certain that there are none. */
  3: optional string warning
}

struct TEndedWaits {
  /** The waits for a retry, for the end of a deferral or for an operator that were ended. */
  1: i64 waits,
  /** False: the count leaves out some partitions. */
  2: bool exact
}

struct TInterrupted {
  /** The messages that become dead letters. 0: they finished first. */
  1: i64 messages,
  /** How many of them were running. */
  2: i64 running,
  /** How many of them are not stored as dead letters yet. The brokers go on with those, also after a restart. */
  3: i64 remaining
}

/**
 * Administration, on the same port as the gateway.
 */
service HQueueAdminService {
  /** Returns when every partition has an owner; the list says which parts of the configuration have no effect here. */
  list<string> createQueue(1: TQueueSpec spec) throws (1: HQueueError error),
  /**
   * States what an application's code says about a queue. A missing queue is created, which needs the grant admin. An existing one gets
   * the TTL and the deduplication window, unless they are shorter or an operator has set them. Returns warnings for the caller's log.
   */
  list<string> declareQueue(1: TQueueSpec spec) throws (1: HQueueError error),
  list<TQueueDescription> listQueues() throws (1: HQueueError error),
  TQueueDescription describeQueue(1: Text queueName) throws (1: HQueueError error),
  /** Rejects puts and suspends delivery. Scans still work. */
  void disableQueue(1: Text queueName) throws (1: HQueueError error),
  void enableQueue(1: Text queueName) throws (1: HQueueError error),
  /** Removes a disabled queue with its messages and subscribers. */
  void dropQueue(1: Text queueName) throws (1: HQueueError error),
  /** Removes all messages; subscribers are kept, and ids keep increasing. */
  void truncateQueue(1: Text queueName) throws (1: HQueueError error),
  void addSubscriber(1: Text queueName, 2: TSubscriberSpec spec) throws (1: HQueueError error),
  /**
   * Removes a subscriber with its checkpoints. WRONG_STATE: it is tasks or celery, and finished jobs would run again once a worker has
   * recreated it. See forceDeleteSubscriber.
   */
  void deleteSubscriber(1: Text queueName, 2: Text subscriber) throws (1: HQueueError error),
  /**
   * Changes the options of a running subscriber; omitted options keep their values. All are validated before anything is written.
   * Calls in flight finish with the old options.
   */
  void setSubscriber(1: Text queueName, 2: Text subscriber, 3: map<string, string> options) throws (1: HQueueError error),
  /** Suspends delivery until unpauseSubscriber or resumeSubscriber. Calls in flight finish. */
  void pauseSubscriber(1: Text queueName, 2: Text subscriber) throws (1: HQueueError error),
  /** Ends a pause and every wait, and retries failed messages with their attempt counts reset. */
  void resumeSubscriber(1: Text queueName, 2: Text subscriber) throws (1: HQueueError error),
  /**
   * Delivers the messages from the position on again. Earlier ones stay finished or waiting, unless the position is latest, which skips
   * them. No partitions: all.
   */
  void seekSubscriber(1: Text queueName, 2: Text subscriber, 3: string position, 4: list<i16> partitions) throws (1: HQueueError error),
  /**
   * Pushes dead letters to their subscriber again, in the order in which they failed, and removes those that it accepts. No ids: all. Returns
   * within a few seconds; call continueRedrive while the result has a resumeID.
   */
  TRedriven redriveDeadLetters(1: Text queueName, 2: Text subscriber, 3: list<TDeadLetterID> ids) throws (1: HQueueError error),
  /** Removes dead letters; returns how many. No ids: all of the subscriber's dead letters. */
  i32 dropDeadLetters(1: Text queueName, 2: Text subscriber, 3: list<TDeadLetterID> ids) throws (1: HQueueError error),
  /**
   * Reports what happened to a message, for one subscription or, with an empty name, for all. The partition's owner answers, and has
   * details of its last 10,000 calls since startup.
   */
  TExplanation explainMessage(1: Text queueName, 2: i16 partitionID, 3: TMessageID id, 4: Text subscriber) throws (1: HQueueError error),
  list<TSubscriptionStatus> listSubscribers(1: Text queueName) throws (1: HQueueError error),
  TQueueStatus queueStatus(1: Text queueName) throws (1: HQueueError error),
  /** Like queueStatus, but `subscriptions` has only this subscriber, if it exists. The others are not computed. */
  TQueueStatus subscriberStatus(1: Text queueName, 2: Text subscriber) throws (1: HQueueError error),
  TClusterStatus clusterStatus() throws (1: HQueueError error),
  /** Moves a partition to a broker (a name or host:port) and returns once that broker owns it. Requires PostgreSQL or HBase. */
  void movePartition(1: Text queueName, 2: i16 partitionID, 3: string broker) throws (1: HQueueError error),
  /** While off, the balancer assigns only new partitions and those of brokers that have left. */
  void switchBalancer(1: bool on) throws (1: HQueueError error),
  bool isBalancerOn() throws (1: HQueueError error),
  /**
   * Removes a broker that is permanently down and reassigns its partitions. Messages in its log are lost: the partitions restart empty, and
   * their ids keep rising. Returns those partitions. With dryRun nothing is changed.
   */
  list<TLostPartitions> decommissionBroker(1: string broker, 2: bool dryRun) throws (1: HQueueError error),
  /** Ends the notices about outboxes that no running broker relays, and returns their databases. No row is changed. */
  list<string> forgetOutboxes() throws (1: HQueueError error),
  /** Begins a backup of a standalone broker with the log store. It is closed after two minutes without a call. */
  TBackup openBackup() throws (1: HQueueError error),
  /** Like openBackup, but leaves out the messages of queues that are offline or cannot be written. They are offline in the copy. */
  TPartialBackup openPartialBackup() throws (1: HQueueError error),
  /**
   * Returns the next parts, or none at the end. The first file, format, marks the copy as incomplete. The last file replaces it, and must
   * be written only when all others are durable. If a reply is lost, begin another backup.
   */
  list<TBackupPart> readBackup(1: i64 id) throws (1: HQueueError error),
  /** Releases the files of a backup. An unknown id is not an error. */
  void closeBackup(1: i64 id) throws (1: HQueueError error),
  /** Changes a queue while it is in use. Returns the consequences, such as messages that expire, as sentences. With dryRun nothing is changed. */
  list<string> alterQueue(1: Text queueName, 2: TQueueChanges changes, 3: bool dryRun) throws (1: HQueueError error),
  /** Like setSubscriber, but can also change addresses, topics and secrets. Checkpoints are kept. */
  void updateSubscriber(1: Text queueName, 2: Text subscriber, 3: TSubscriberChanges changes) throws (1: HQueueError error),
  /** The settings of a queue and its subscribers, as the JSON that docs/definitions.md describes. Secrets are masked. */
  string getDefinition(1: Text queueName) throws (1: HQueueError error),
  /** Like getDefinition, without the settings that have their default. The queue's partitions and ttl are always included. */
  string getBriefDefinition(1: Text queueName) throws (1: HQueueError error),
  /**
   * Creates or changes a queue and its subscribers to match that JSON, and returns the differences as JSON. An invalid definition changes
   * nothing, and is reported there as "invalid". WRONG_STATE: messages could be lost, rejected or reordered, and confirmed is false.
   */
  string applyDefinition(1: Text queueName, 2: string definition, 3: bool dryRun, 4: bool confirmed) throws (1: HQueueError error),
  /** Counts what moveSubscriber would replay, and what it would skip without keepWaiting. Changes nothing. */
  TSeekPreview previewSeek(1: Text queueName, 2: Text subscriber, 3: string position, 4: list<i16> partitions) throws (1: HQueueError error),
  /** Lists the recent calls to a subscriber that the running brokers have made. */
  TAttempts listAttempts(1: Text queueName, 2: Text subscriber, 3: TAttemptQuery query) throws (1: HQueueError error),
  /** Pushes a message once more, out of order. WRONG_STATE: it is unfinished, filtered or a dead letter, or no call can be made now. */
  TResent resendMessage(1: Text queueName, 2: Text subscriber, 3: i16 partitionID, 4: TMessageID id) throws (1: HQueueError error),
  /** Continues redriveDeadLetters, with the same ids, after the dead letters that it has tried. */
  TRedriven continueRedrive(1: Text queueName, 2: Text subscriber, 3: list<TDeadLetterID> ids, 4: TMessageID resumeID)
      throws (1: HQueueError error),
  /**
   * Dead-letters the oldest message of a partition that has failed or is waiting for a retry, and returns its id. WRONG_STATE: there is
   * none, or it is not expectedID (1700000000000:12; empty: any). With dryRun nothing is changed.
   */
  TMessageID skipMessage(1: Text queueName, 2: Text subscriber, 3: i16 partitionID, 4: string expectedID, 5: bool dryRun)
      throws (1: HQueueError error),
  /** Finds the subscriber's dead letters that had one of these ids in any partition, without reading them. */
  list<TDeadLetterID> locateDeadLetters(1: Text queueName, 2: Text subscriber, 3: list<TMessageID> ids) throws (1: HQueueError error),
  /**
   * Dead-letters all unfinished messages that a key has now, in every partition that the subscriber reads. WRONG_STATE: the subscriber does
   * not have key ordering. With dryRun they are only counted.
   */
  TSkippedKey skipKey(1: Text queueName, 2: Text subscriber, 3: Text key, 4: bool dryRun) throws (1: HQueueError error),
  /** Lists up to `limit` (1 to 1,000) of a subscriber's running messages, and as many that wait for another attempt. */
  TJobs listJobs(1: Text queueName, 2: Text subscriber, 3: i32 limit) throws (1: HQueueError error),
  /**
   * Like explainMessage, for the handle of a delayed put. Once the put is released, this explains its first message, or with HANDLE.N
   * message N.
   */
  TExplanation explainDelayed(1: Text queueName, 2: string handle, 3: Text subscriber) throws (1: HQueueError error),
  /** Ends a pause. Due times and attempt counts stay as they are. */
  void unpauseSubscriber(1: Text queueName, 2: Text subscriber) throws (1: HQueueError error),
  /** Like resumeSubscriber, and counts the waits that it ends. */
  TEndedWaits endWaits(1: Text queueName, 2: Text subscriber) throws (1: HQueueError error),
  /** Ends the wait of one key in every partition, but not a pause. WRONG_STATE: the subscriber does not have key ordering. */
  TEndedWaits resumeKey(1: Text queueName, 2: Text subscriber, 3: Text key) throws (1: HQueueError error),
  /** Like seekSubscriber, but skips and counts the unfinished messages before any position, unless keepWaiting is set. */
  TSkippedMessages moveSubscriber(1: Text queueName, 2: Text subscriber, 3: string position, 4: list<i16> partitions, 5: bool keepWaiting)
      throws (1: HQueueError error),
  /** Like updateSubscriberFiltered, and counts what the new topics and filter skip. With dryRun nothing is changed. */
  TSkippedMessages changeSubscriber(1: Text queueName, 2: Text subscriber, 3: TSubscriberChanges changes, 4: bool dryRun)
      throws (1: HQueueError error),
  /** Stops pushing the messages of these topics. They wait, and so do the messages that are ordered after them. Calls in flight finish. */
  void pauseTopics(1: Text queueName, 2: Text subscriber, 3: list<binary> topics) throws (1: HQueueError error),
  /** Ends the pause of these topics, which no other method does. */
  void unpauseTopics(1: Text queueName, 2: Text subscriber, 3: list<binary> topics) throws (1: HQueueError error),
  /** Dead-letters an unfinished message, and cancels its handler if it is running. With dryRun nothing is changed. */
  TInterrupted interruptMessage(1: Text queueName, 2: Text subscriber, 3: i16 partitionID, 4: TMessageID id, 5: bool dryRun)
      throws (1: HQueueError error),
  /** Like skipKey, and cancels the handlers that are running the key's messages. */
  TInterrupted interruptKey(1: Text queueName, 2: Text subscriber, 3: Text key, 4: bool dryRun) throws (1: HQueueError error),
  /** Ends the wait of one message, but not a pause. */
  TEndedWaits resumeMessage(1: Text queueName, 2: Text subscriber, 3: i16 partitionID, 4: TMessageID id) throws (1: HQueueError error),
  /** Like listJobs, for the selected jobs. It also counts them, and lists those that are queued. */
  TJobs selectJobs(1: Text queueName, 2: Text subscriber, 3: TJobSelector selector, 4: i32 limit) throws (1: HQueueError error),
  /** Dead-letters the selected jobs that are unfinished now, with any ordering. Running jobs may finish. With dryRun they are only counted. */
  TSkippedJobs skipJobs(1: Text queueName, 2: Text subscriber, 3: TJobSelector selector, 4: bool dryRun) throws (1: HQueueError error),
  /** Ends the waits of the selected jobs, but not a pause. */
  TEndedWaits resumeJobs(1: Text queueName, 2: Text subscriber, 3: TJobSelector selector) throws (1: HQueueError error),
  /** Searches for a few seconds for up to `limit` delayed puts that have a selected message. The first cursor is empty. */
  TDelayedPage selectDelayed(1: Text queueName, 2: TJobSelector selector, 3: bool onlySchedules, 4: string cursor, 5: i32 limit)
      throws (1: HQueueError error),
  /**
   * Cancels the delayed puts whose messages are all selected, other than schedules. It returns after a few seconds: repeat it while the
   * result has a cursor. The first cursor is empty. An empty key requires a topic. With dryRun nothing is changed.
   */
  TCancelledJobs cancelDelayedJobs(1: Text queueName, 2: TJobSelector selector, 3: string cursor, 4: bool dryRun)
      throws (1: HQueueError error),
  /**
   * Runs a scheduled or retrying job now, or gives a dead one new attempts. An empty subscriber means tasks. The request is stored when the
   * call returns, and needs no worker. It is applied, and changes nothing, if the job is queued or running.
   */
  TJobChange retryJob(1: Text queueName, 2: string jobID, 3: Text subscriber) throws (1: HQueueError error),
  /**
   * Cancels the selected jobs that are unfinished now. Running jobs may finish, but are not retried. Scheduled jobs are cancelled only for
   * the subscriber tasks. The first cursor is empty. An empty key requires a topic. With dryRun the jobs are only counted.
   */
  TChangedJobs cancelJobs(1: Text queueName, 2: Text subscriber, 3: TJobSelector selector, 4: string cursor, 5: bool dryRun)
      throws (1: HQueueError error),
  /** Like retryJob for the selected jobs that are dead or retrying. The other arguments are those of cancelJobs. */
  TChangedJobs retryJobs(1: Text queueName, 2: Text subscriber, 3: TJobSelector selector, 4: string cursor, 5: bool dryRun)
      throws (1: HQueueError error),
  /**
   * Searches for about a second for up to `limit` jobs in one state, which is any state of TJobStatus but unknown. The selector may be empty.
   * Dead, succeeded and skipped jobs are listed newest first, and the others oldest first. The first cursor is empty.
   */
  TJobPage listJobsByState(1: Text queueName, 2: Text subscriber, 3: string state, 4: TJobSelector selector, 5: string cursor, 6: i32 limit)
      throws (1: HQueueError error),
  /** Like deleteSubscriber, even if finished jobs will run again. */
  void forceDeleteSubscriber(1: Text queueName, 2: Text subscriber) throws (1: HQueueError error)
}

/**
 * The methods that accept a TFilter, on the same port. Each works like the method without the suffix.
 */
service HQueueFilterService {
  ScannerID messageScannerOpenFiltered(1: Text queueName, 2: i16 partitionID, 3: TMessageScan messageScan) throws (1: HQueueError error),
  TFetched fetchFiltered(1: Text queueName, 2: i16 partitionID, 3: TFetch what) throws (1: HQueueError error),
  TRegistered subscribeFiltered(1: Text queueName, 2: TRegistration registration) throws (1: HQueueError error),
  TAttached attachFiltered(1: Text queueName, 2: TRegistration registration, 3: string consumerID) throws (1: HQueueError error),
  TPrepared prepareSubscriberFiltered(1: Text queueName, 2: TRegistration registration) throws (1: HQueueError error),
  void addSubscriberFiltered(1: Text queueName, 2: TSubscriberSpec spec) throws (1: HQueueError error),
  void updateSubscriberFiltered(1: Text queueName, 2: Text subscriber, 3: TSubscriberChanges changes) throws (1: HQueueError error)
}

/** A stored dead letter. */
struct TKeptLetter {
  1: Text subscriber,
  /** In the dead-letter queue. */
  2: TMessageID id,
  3: i32 attempts,
  /** Why it could not be consumed. */
  4: string error,
  /** Set while the job is being retried: when its next attempt is due, and how many attempts of that retry have failed. */
  5: optional i64 retryDueAtMs,
  6: optional i32 retryAttempts
}

/** The results of offerLetters. A failure is reported once. A message in neither list is still waiting or running. */
struct TOffered {
  1: list<TDeadLetterID> accepted,
  2: list<TDeadLetterID> failed,
  /** Why the first of `failed` did. */
  3: optional string error,
  /** Why the subscriber cannot be called. */
  4: optional string obstacle,
  /** A message is in a call, or waits for a rate or a deferral. */
  5: bool moving
}

/**
 * Internal calls between brokers, on the same port.
 */
service HQueueBrokerService {
  /** Stores a dead letter, unless one with the same subscriber, partition and id exists. Durable when it returns. */
  void addDeadLetter(1: Text queueName, 2: TMessage letter) throws (1: HQueueError error),
  /** Like addDeadLetter, for several letters, which keep their order. Nothing reads subscriber or partitionID, but 0.1.6 requires them. */
  void addDeadLetters(1: Text queueName, 2: Text subscriber, 3: i16 partitionID, 4: list<TMessage> letters) throws (1: HQueueError error),
  /** Finds every subscriber's dead letter for one message in a dead-letter queue. */
  list<TKeptLetter> findDeadLetters(1: Text queueName, 2: i16 partitionID, 3: TMessageID id) throws (1: HQueueError error),
  /**
   * Has messages of this broker's partitions pushed to a subscriber once more, and waits up to waitMs for all results. Messages without a
   * result must be offered again within 10 s. With `withdraw`, those that are not in a call are given up instead.
   */
  TOffered offerLetters(1: Text queueName, 2: Text subscriber, 3: list<TMessage> messages, 4: i32 waitMs, 5: bool withdraw)
      throws (1: HQueueError error)
}
