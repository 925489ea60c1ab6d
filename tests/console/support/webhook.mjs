import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

export const FAST_RETRIES = { "max-attempts": "2", "retry-min": "10ms", "retry-max": "200ms" };

/** A consumer that responds with status 500 to the values for which `fails` is true. */
export async function startWebhook(t, fails = () => false) {
  const webhook = { fails, accepted: [] };
  const server = createServer((request, response) => {
    const consume = (value) => {
      if (webhook.fails(value)) return response.writeHead(500).end(`cannot take ${value}`);
      webhook.accepted.push(value);
      webhook.lastHeaders = request.headers;
      response.end();
    };
    text(request).then(consume, () => response.destroy());
  });
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  webhook.url = `http://127.0.0.1:${server.address().port}/hook`;
  return webhook;
}
