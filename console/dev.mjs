// Serves the console from source, rebuilding it on every load, and forwards API requests to a broker.
import http from "node:http";
import https from "node:https";
import { extname } from "node:path";
import { bundle } from "./bundle.mjs";

const TYPES = { ".html": "text/html", ".js": "text/javascript", ".css": "text/css" };
const [broker = "", port = "0"] = process.argv.slice(2);
if (!/^https?:\/\//.test(broker)) {
  console.error("usage: npm run dev -- BROKER_HTTP_URL [PORT]");
  process.exit(2);
}

function forward(request, response) {
  const { method, headers, url: path } = request;
  const upstream = (broker.startsWith("https:") ? https : http).request(broker, { method, headers, path }, (reply) => {
    reply.pipe(response.writeHead(reply.statusCode, reply.headers));
  });
  request.pipe(upstream).on("error", () => response.destroy());
}

const server = http.createServer((request, response) => {
  if (request.url.startsWith("/api/")) return forward(request, response);
  const name = request.url.slice(1) || "index.html";
  bundle().then(
    (files) =>
      response
        .writeHead(files.has(name) ? 200 : 404, { "Content-Type": TYPES[extname(name)] ?? "text/plain" })
        .end(files.get(name)),
    (error) => response.writeHead(500).end(error.message),
  );
});
server.listen(Number(port), "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}/`));
