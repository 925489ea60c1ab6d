// Prints every message that a queue pushes. Usage: consumer.js [PORT]
const thrift = require("thrift");
const HQueueSubscriberService = require("./generated/HQueueSubscriberService");

function handle(m) {
  // Topic and value are Buffers; the timestamp is an Int64, which a Number holds exactly.
  const place = Buffer.from(`${m.partitionID}\t${Number(m.id.timestamp)}:${m.id.sequenceID}\t`);
  process.stdout.write(Buffer.concat([place, m.topic, Buffer.from("\t"), m.value, Buffer.from("\n")]));
}

const handler = {
  consumeMessages(messages, result) {
    for (const [consumed, m] of messages.entries()) {
      try {
        handle(m);
      } catch (error) {
        // Never answer 0 after a failure: it acknowledges the whole batch.
        return consumed > 0 ? result(null, consumed) : result(error);
      }
    }
    result(null, 0);
  },
};

const server = thrift.createServer(HQueueSubscriberService, handler, {
  transport: thrift.TBufferedTransport,
  protocol: thrift.TBinaryProtocol,
});
// Without this a port probe that resets its connection ends the process.
server.on("error", (error) => console.error(`${error}`));
server.listen(Number(process.argv[2] ?? 9500), "127.0.0.1");
