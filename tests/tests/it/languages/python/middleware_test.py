"""Tests how the middleware counts each kind of request, on real servers and frameworks."""

import asyncio
import contextlib
import logging
import os
import queue
import select
import socket
import threading
import unittest
from collections.abc import AsyncIterator, Iterator
from typing import NamedTuple
from unittest import mock

import fastapi
import flask
import uvicorn
import werkzeug.serving
from cairn_game import RequestScope, Rules, _native, asgi, wsgi
from django.http import Http404
from fastapi.responses import StreamingResponse

TIMEOUT = 60
STREAM = "text/event-stream"
WEBSOCKET = (
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
)


class _Ended(NamedTuple):
    ok: bool
    client_left: bool | None
    is_long_lived: bool = False


ANSWERED = _Ended(ok=True, client_left=False)
FAILED = _Ended(ok=False, client_left=False)
ABANDONED = _Ended(ok=True, client_left=True)
STREAMED = _Ended(ok=True, client_left=None, is_long_lived=True)
rules = Rules(os.environ["CAIRN_GAMES"], "my_game/dev")
ended: queue.Queue[_Ended] = queue.Queue()
entered = threading.Semaphore(0)


@contextlib.contextmanager
def _recording() -> Iterator[None]:
    """Copy to `ended` what the library is told about each request."""
    end, results = RequestScope._end, mock.Mock(wraps=_native.library.cairn_request_end)

    def recorded(scope: RequestScope, *, raised: bool) -> None:
        is_open, is_long_lived = bool(scope._raw), scope._is_long_lived
        end(scope, raised=raised)
        if is_open:
            left = None if is_long_lived else scope.client_left
            ended.put(_Ended(results.call_args.args[1], left, is_long_lived))

    with (
        mock.patch.object(RequestScope, "_end", recorded),
        mock.patch.object(_native.library, "cairn_request_end", results),
    ):
        yield


def _broken() -> Iterator[str]:
    yield "a"
    raise KeyError


def _in_flask() -> flask.Flask:
    app = flask.Flask(__name__)

    def await_departure() -> str:
        entered.release()
        select.select([flask.request.environ["werkzeug.socket"]], [], [], TIMEOUT)
        return "late"

    def events() -> Iterator[str]:
        while True:
            yield ": open\n\n"

    for path, handler in {
        "/healthz": lambda: ("", 503),
        "/ok": lambda: "",
        "/upload": lambda: flask.request.data,
        "/missing": lambda: flask.abort(404),
        "/caught": lambda: {}["key"],
        "/late-error": _broken,
        "/slow": await_departure,
        "/events": lambda: flask.Response(events(), mimetype=STREAM),
    }.items():
        app.add_url_rule(path, path, handler, methods=["GET", "POST"])
    app.wsgi_app = wsgi.CairnMiddleware(app.wsgi_app, rules, exclude=["/healthz"])
    return app


def _in_fastapi() -> fastapi.FastAPI:
    app = fastapi.FastAPI()
    app.add_middleware(asgi.CairnMiddleware, rules=rules, exclude=["/healthz"])

    async def upload(request: fastapi.Request) -> fastapi.Response:
        return fastapi.Response(await request.body())

    async def await_departure(request: fastapi.Request) -> str:
        entered.release()
        while (await request.receive())["type"] != "http.disconnect":
            pass
        return "late"

    async def events() -> AsyncIterator[str]:
        yield ": open\n\n"
        await asyncio.Event().wait()

    @app.websocket("/socket")
    async def talk(connection: fastapi.WebSocket) -> None:
        await connection.accept()
        await connection.receive_text()

    for path, handler in {
        "/healthz": lambda: fastapi.Response(status_code=503),
        "/ok": lambda: "",
        "/upload": upload,
        "/caught": lambda: {}["key"],
        "/late-error": lambda: StreamingResponse(_broken()),
        "/slow": await_departure,
        "/events": lambda: StreamingResponse(events(), media_type=STREAM),
    }.items():
        app.add_api_route(path, handler, methods=["GET", "POST"])
    return app


class _Middleware(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(_recording())

    def send(self, port: int, path: str, rest: str = "Connection: close\r\n") -> socket.socket:
        client = self.enterContext(socket.create_connection(("127.0.0.1", port), TIMEOUT))
        client.sendall(f"GET {path} HTTP/1.1\r\nHost: test\r\n{rest}\r\n".encode())
        return client

    def check(self, port: int) -> None:
        # If this counted, the first case would see a failure.
        self.assertIn(b" 503 ", self.send(port, "/healthz?full").makefile("rb").read())
        for path, expected in [
            ("/ok", ANSWERED),
            ("/missing", ANSWERED),
            ("/caught", FAILED),
            ("/late-error", FAILED),
        ]:
            self.send(port, path).makefile("rb").read()
            self.assertEqual(ended.get(timeout=TIMEOUT), expected, path)

        body = os.urandom(3 << 20)
        client = self.send(port, "/upload", f"Connection: close\r\nContent-Length: {len(body)}\r\n")
        client.sendall(body)
        self.assertTrue(client.makefile("rb").read().endswith(body))
        self.assertEqual(ended.get(timeout=TIMEOUT), ANSWERED)

        with self.send(port, "/slow"):
            self.assertTrue(entered.acquire(timeout=TIMEOUT))
        self.assertEqual(ended.get(timeout=TIMEOUT), ABANDONED)

        with self.send(port, "/events") as client:
            client.recv(1)
        self.assertEqual(ended.get(timeout=TIMEOUT), STREAMED)

    def test_wsgi(self) -> None:
        server = werkzeug.serving.make_server("127.0.0.1", 0, _in_flask(), threaded=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        self.check(server.port)

    def test_asgi(self) -> None:
        listener = socket.create_server(("127.0.0.1", 0))
        port = listener.getsockname()[1]
        server = uvicorn.Server(uvicorn.Config(_in_fastapi(), log_config=None))
        thread = threading.Thread(target=server.run, args=[[listener]], daemon=True)
        thread.start()
        self.addCleanup(thread.join, TIMEOUT)
        self.addCleanup(setattr, server, "should_exit", True)
        self.check(port)
        with self.send(port, "/socket", WEBSOCKET) as client:
            self.assertIn(b" 101 ", client.recv(4096))
        self.assertEqual(ended.get(timeout=TIMEOUT), STREAMED)

    def test_exceptions_that_are_responses_are_no_failures(self) -> None:
        for error, ok in [
            (werkzeug.exceptions.NotFound(), True),
            (werkzeug.exceptions.ServiceUnavailable(), False),
            (fastapi.HTTPException(403), True),
            (fastapi.HTTPException(500), False),
            (Http404(), True),
            (KeyError(), False),
        ]:
            with self.assertRaises(type(error)), rules.request():
                raise error
            self.assertEqual(ended.get_nowait().ok, ok, repr(error))


if __name__ == "__main__":
    logging.disable()
    unittest.main()
