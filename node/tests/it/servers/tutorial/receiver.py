"""A webhook's receiver, which prints each message on one line."""

from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["content-length"])).decode(), flush=True)
        self.send_response(204)
        self.end_headers()


TCPServer(("10.77.0.9", 8080), Receiver).serve_forever()
