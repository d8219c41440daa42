"""A web service that registers itself, reports its health, and follows its sibling instances.

Standard library only. The agent needs the role web:

    ifrit agent --dir node1 --api 8380 &
    python3 service.py http://127.0.0.1:8380 node1/write.token 8080
"""

import json
import pathlib
import signal
import sys
import threading
import time
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

if len(sys.argv) != 4:
    sys.exit(__doc__)
API, TOKEN, PORT = sys.argv[1], pathlib.Path(sys.argv[2]).read_text().strip(), int(sys.argv[3])
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def call(method, path, body=None):
    """Returns the decoded body and the headers. Retries while the agent is unreachable or not ready."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"Authorization": f"Bearer {TOKEN}"}
    request = urllib.request.Request(f"{API}/v1/{path}", data, headers, method=method)
    while True:
        try:
            with DIRECT.open(request, timeout=90) as response:
                return json.loads(response.read() or "null"), response.headers
        except urllib.error.HTTPError as error:
            if error.code != 503:
                sys.exit(json.load(error)["error"])
        except OSError as error:
            print(f"{error}; retrying", file=sys.stderr)
        time.sleep(1)


def follow():
    """Prints the passing instances after each change. Each request blocks until there is one."""
    index = 0
    while True:
        instances, headers = call("GET", f"services/web?index={index}&wait=60s")
        if headers["Ifrit-Index"] != index:
            print("web:", *sorted(instance["addr"] for instance in instances), flush=True)
        index = headers["Ifrit-Index"]


class Hello(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"hello from {PORT}\n".encode())


server = ThreadingHTTPServer(("", PORT), Hello)
call("PUT", "agent/services/web", {"port": PORT, "tags": ["python"], "check": {"ttl": "3s"}})
for target in server.serve_forever, follow:
    threading.Thread(target=target, daemon=True).start()
signal.signal(signal.SIGTERM, signal.default_int_handler)
try:
    while True:
        call("PUT", f"agent/services/web:{PORT}/check", {"passing": True})
        time.sleep(1)
except KeyboardInterrupt:
    call("DELETE", f"agent/services/web:{PORT}")
    time.sleep(2)  # serve the requests that proxies still send
