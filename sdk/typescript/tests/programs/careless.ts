// An application that closes nothing, leaves a scan unfinished, and ignores a message that fails.

import { connect } from "hqueue-sdk";

const client = await connect({ onError: () => Promise.reject(new Error("the callback fails")) });
const queue = await client.ensureQueue("q", { partitions: 1 });
await queue.put("t", "put");
await queue.scan().next();
await (await queue.subscribe("s", () => undefined)).close();
void queue.producer().send("t", "sent");
const lost = client.queue("missing").producer();
void lost.send("t", "lost");
void lost.flush();
