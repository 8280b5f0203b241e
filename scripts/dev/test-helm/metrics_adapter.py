"""Serves the peers' metrics as Kubernetes' external metrics, in place of Prometheus and its adapter.

Arguments: LISTEN_ADDRESS PEER_ADDRESS...
"""

import json
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit
from urllib.request import urlopen

API = "external.metrics.k8s.io/v1beta1"


def scrape(peer: str, metric: str, selector: str) -> list[str]:
    label, value = selector.split("=")
    with urlopen(f"http://{peer}:7072/metrics", timeout=5) as answer:
        lines = answer.read().decode().splitlines()
    return [line.split()[1] for line in lines if line.startswith(f'{metric}{{{label}="{value}"}}')]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.path == f"/apis/{API}":
            self.reply({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": API, "resources": []})
        elif url.path.startswith(f"/apis/{API}/namespaces/"):
            metric, selector = url.path.split("/")[-1], parse_qs(url.query)["labelSelector"][0]
            items = [{"value": value} for peer in sys.argv[2:] for value in scrape(peer, metric, selector)]
            self.reply({"kind": "ExternalMetricValueList", "apiVersion": API, "items": items})
        else:
            self.send_error(404)

    def reply(self, body: object) -> None:
        text = json.dumps(body).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)


if __name__ == "__main__":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("server.pem", "server.key")
    server = ThreadingHTTPServer((sys.argv[1], 443), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever()
