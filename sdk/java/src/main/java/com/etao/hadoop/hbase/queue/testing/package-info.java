/**
 * Starts a real broker for a test. To test tasks without one, see {@link com.etao.hadoop.hbase.queue.tasks.Recording}.
 */
package com.etao.hadoop.hbase.queue.testing;
