"""ASGI middleware, for FastAPI, Starlette, Django and others."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from ._request import SCOPE_KEY, RequestScope, is_a, is_event_stream, path_set

if TYPE_CHECKING:
    from . import Rules

__all__ = ["CairnMiddleware"]

_Message = MutableMapping[str, Any]
_Receive = Callable[[], Awaitable[_Message]]
_Send = Callable[[_Message], Awaitable[None]]
# The close code of RFC 6455 that corresponds to a status of 500.
_WEBSOCKET_INTERNAL_ERROR = 1011
# Starlette raises these to unwind a handler whose client has left.
_DEPARTURES = ("starlette.requests.ClientDisconnect", "starlette.websockets.WebSocketDisconnect")


class CairnMiddleware:
    """Puts each request and websocket in a request scope, which is ``scope["cairn.request"]``."""

    def __init__(
        self, app: Callable[..., Awaitable[None]], rules: Rules, *, exclude: Iterable[str] = ()
    ) -> None:
        """Wrap ``app`` and declare a service, unless :meth:`Rules.serve_requests` has.

        Requests for exactly the paths in ``exclude``, such as health checks, get no scope.
        """
        self._app, self._rules, self._exclude = app, rules, path_set(exclude)
        rules._declare_service()

    async def __call__(self, scope: _Message, receive: _Receive, send: _Send) -> None:
        """Serve one request."""
        path = scope.get("path", "")
        paths = (path, path.removeprefix(scope.get("root_path", "")))
        if scope["type"] not in ("http", "websocket") or not self._exclude.isdisjoint(paths):
            await self._app(scope, receive, send)
            return
        inbox = _Inbox(scope, receive)
        # Not a copy, because outer middleware reads the route that the application stores in it.
        request = scope[SCOPE_KEY] = self._rules._begin_request()
        exchange = _Exchange(request, inbox, send, is_websocket=scope["type"] == "websocket")
        try:
            await self._app(scope, inbox.receive, exchange.send)
        except BaseException as error:
            exchange.end(error)
            raise
        else:
            exchange.end()
        finally:
            inbox.close()


class _Inbox:
    """Passes on the server's messages in order, and reads ahead to notice a disconnect.

    It reads at most one chunk of the body ahead. While more is unread, a disconnect is hidden.
    """

    def __init__(self, scope: _Message, receive: _Receive) -> None:
        self.has_disconnected = False
        self._receive = receive
        self._unread: deque[_Message | Exception] = deque()
        self._reading = asyncio.Lock()
        self._watcher: asyncio.Task[None] | None = None
        self._has_whole_body = self._has_ended = False
        try:
            self._loop = asyncio.get_running_loop() if scope["type"] == "http" else None
        except RuntimeError:
            # Another event loop, such as Trio.
            self._loop = None
        # A read would answer `Expect: 100-continue`, which is the application's decision.
        if all(name != b"expect" for name, _ in scope.get("headers", ())):
            self._watch()

    @property
    def is_watching(self) -> bool:
        return self._watcher is not None and not self._watcher.done()

    async def receive(self) -> _Message:
        if self._loop is None:
            return await self._read()
        if not self._unread:
            async with self._reading:
                if not self._unread:
                    self._unread.append(await self._read())
        message = self._unread.popleft()
        if isinstance(message, Exception):
            raise message
        self._watch()
        return message

    def close(self) -> None:
        self._has_ended = True
        if self._watcher:
            self._watcher.cancel()

    async def _read(self) -> _Message:
        message = await self._receive()
        self.has_disconnected |= message["type"] in ("http.disconnect", "websocket.disconnect")
        # Only one message follows the body.
        self._has_ended |= self.has_disconnected or self._has_whole_body
        self._has_whole_body |= not message.get("more_body")
        return message

    def _watch(self) -> None:
        if self._loop and not self.is_watching and self._may_read_ahead():
            self._watcher = self._loop.create_task(self._read_ahead())

    def _may_read_ahead(self) -> bool:
        return not self._has_ended and (self._has_whole_body or not self._unread)

    async def _read_ahead(self) -> None:
        while self._may_read_ahead():
            async with self._reading:
                try:
                    if self._may_read_ahead():
                        self._unread.append(await self._read())
                except Exception as error:
                    self._has_ended = True
                    self._unread.append(error)


class _Exchange:
    """Observes the response to one request."""

    def __init__(
        self, request: RequestScope, inbox: _Inbox, send: _Send, *, is_websocket: bool
    ) -> None:
        self._request, self._inbox, self._send = request, inbox, send
        self._has_responded = self._has_length = self._has_failed = False
        self._send_error: OSError | None = None
        if is_websocket:
            self._has_responded = True
            request.set_long_lived()

    async def send(self, message: _Message) -> None:
        kind, is_first = message["type"], False
        if kind in ("http.response.start", "websocket.http.response.start"):
            # The headers may be an iterator, which the server needs too.
            message = {**message, "headers": list(message.get("headers", ()))}
            is_first = not self._has_responded
            self._start(message["status"], message["headers"])
        elif kind == "websocket.close":
            self._has_failed |= message.get("code") == _WEBSOCKET_INTERNAL_ERROR
        try:
            await self._send(message)
        except OSError as error:
            # A server's way to say that the connection is closed.
            self._send_error = error
            if is_first:
                self._request.client_left = True
            raise
        # Background tasks may follow, and are no part of the request. A body without a length may
        # have been cut short by an error that inner middleware raises only afterwards.
        is_last = kind == "http.response.body" and not message.get("more_body")
        if is_last and self._has_length and not self._is_error_after_departure():
            self.end()

    def _start(self, status: int, headers: list[tuple[bytes, bytes]]) -> None:
        self._respond()
        self._request.status = status
        named = {bytes(name).lower(): value for name, value in headers}
        is_empty = status in (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED)
        self._has_length = is_empty or b"content-length" in named
        if is_event_stream(named.get(b"content-type", b"").decode("latin-1")):
            self._request.set_long_lived()

    def _respond(self) -> None:
        """Check for the client before the response begins. After that, it may rightly leave."""
        is_known = self._inbox.has_disconnected or self._inbox.is_watching
        if not self._has_responded and is_known and self._request.client_left is None:
            self._request.client_left = self._inbox.has_disconnected
        self._has_responded = True

    def _is_error_after_departure(self) -> bool:
        """Return whether a 500 went to no client. The exception that follows tells its cause."""
        is_error = self._request.status >= HTTPStatus.INTERNAL_SERVER_ERROR
        return is_error and bool(self._request.client_left)

    def end(self, error: BaseException | None = None) -> None:
        is_unanswered = not (self._has_responded or self._inbox.has_disconnected)
        self._respond()
        # The server answers with 500 in place of an application that has not.
        raised = is_unanswered if error is None else not self._is_departure(error)
        if error is not None and not raised and self._is_error_after_departure():
            self._request.status = 0
        self._request._end(raised=raised or self._has_failed)

    def _is_departure(self, error: BaseException) -> bool:
        """Return whether the error only says that the connection has ended."""
        if isinstance(error, asyncio.CancelledError):
            # Servers cancel a handler whose client has left, and streams when they shut down.
            return self._inbox.has_disconnected or self._request._is_long_lived
        has_closed = self._inbox.has_disconnected or self._send_error is not None
        is_unwinding = has_closed and any(is_a(error, name) for name in _DEPARTURES)
        return is_unwinding or error is self._send_error
