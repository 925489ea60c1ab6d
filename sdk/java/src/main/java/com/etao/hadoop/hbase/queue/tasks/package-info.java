/**
 * Background jobs with a name and a typed argument.
 *
 * <p>{@link Tasks} defines the tasks of a queue, a {@link Task} enqueues jobs, and a {@link Worker} runs them. A job is a message whose topic is
 * the task's name and whose value is a JSON object, so the other SDKs can enqueue and run the same tasks.
 */
package com.etao.hadoop.hbase.queue.tasks;
