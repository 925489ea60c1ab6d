"""An HTTPS receiver that acknowledges only what the official library verifies, or Svix's for the path /svix.

Usage: receiver.py SECRET CERTIFICATE KEY. Prints its port, and runs until standard input ends.
"""

import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import svix
from standardwebhooks import Webhook, WebhookVerificationError


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_json = self.headers["Content-Type"] == "application/json"
        try:
            if self.path == "/svix":
                # The library would fall back to the standard names.
                prefixed = {name: value for name, value in self.headers.items() if name.startswith("svix-")}
                svix.Webhook(sys.argv[1]).verify(body, prefixed)
            else:
                Webhook(sys.argv[1]).verify(body, dict(self.headers), json_parse=is_json)
            self.send_response_only(200)
        except WebhookVerificationError:
            self.send_response_only(401)
        self.send_header("Content-Length", "0")
        self.end_headers()


def main() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(sys.argv[2], sys.argv[3])
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(server.server_port, flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    main()
