"""WSGI middleware, for Flask, Django and others."""

from __future__ import annotations

import select
import socket
from collections.abc import Callable, Iterable, Iterator, Sized
from typing import TYPE_CHECKING, Any, cast

from ._request import SCOPE_KEY, RequestScope, is_event_stream, path_set

if TYPE_CHECKING:
    from . import Rules

__all__ = ["CairnMiddleware"]

_Write = Callable[[bytes], object]
# Only Linux reports a peer's close while data is unread, as it is after TLS's closing message.
_PEER_CLOSED: int = getattr(select, "POLLRDHUP", 0)


class CairnMiddleware:
    """Puts each request in a request scope, which is ``environ["cairn.request"]``."""

    def __init__(
        self, app: Callable[..., Iterable[bytes]], rules: Rules, *, exclude: Iterable[str] = ()
    ) -> None:
        """Wrap ``app`` and declare a service, unless :meth:`Rules.serve_requests` has.

        Requests for exactly the paths in ``exclude``, such as health checks, get no scope.
        """
        self._app, self._rules, self._exclude = app, rules, path_set(exclude)
        rules._declare_service()

    def __call__(
        self, environ: dict[str, Any], start_response: Callable[..., _Write]
    ) -> Iterable[bytes]:
        """Serve one request."""
        if environ.get("PATH_INFO") in self._exclude:
            return self._app(environ, start_response)
        exchange = _Exchange(self._rules._begin_request(), environ, start_response)
        try:
            body = self._app(environ, exchange.start_response)
        except BaseException as error:
            exchange.end(error)
            raise
        # Servers recognize these by their type, and the application has no work left in them.
        if type(body) in (list, tuple) or exchange.is_file(body):
            exchange.end()
            return body
        return (_SizedBody if isinstance(body, Sized) else _Body)(body, exchange)


class _Exchange:
    """Observes one request and its response."""

    def __init__(
        self, request: RequestScope, environ: dict[str, Any], start_response: Callable[..., _Write]
    ) -> None:
        self._request, self._start_response = request, start_response
        self._socket = environ.get("gunicorn.socket") or environ.get("werkzeug.socket")
        self._has_responded = self._has_failed = False
        self._write_error: OSError | None = None
        self._file: object = None
        self._file_wrapper: Any = environ.get("wsgi.file_wrapper")
        if self._file_wrapper and not isinstance(self._file_wrapper, type):
            environ["wsgi.file_wrapper"] = self._wrap_file
        # Its handler takes over the socket, so no response announces it.
        self._is_websocket = environ.get("HTTP_UPGRADE", "").lower() == "websocket"
        if self._is_websocket:
            request.set_long_lived()
        environ[SCOPE_KEY] = request

    def _wrap_file(self, *arguments: object, **named: object) -> object:
        self._file = self._file_wrapper(*arguments, **named)
        return self._file

    def is_file(self, body: object) -> bool:
        """Return whether the body comes from ``wsgi.file_wrapper``, a class or a function."""
        wrapper = self._file_wrapper
        return isinstance(body, wrapper) if isinstance(wrapper, type) else body is self._file

    def start_response(
        self, status: str, headers: list[tuple[str, str]], *rest: Any, **named: Any
    ) -> _Write:
        # After the headers, this call can only report an error.
        self._has_failed |= self._has_responded
        write = self._start_response(status, headers, *rest, **named)
        self._request.status = int(status[:3]) if status[:3].isdecimal() else 0
        if any(name.lower() == "content-type" and is_event_stream(text) for name, text in headers):
            self._request.set_long_lived()

        def observed_write(data: bytes) -> object:
            self.respond()
            try:
                return write(data)
            except OSError as error:
                self._write_error = error
                raise

        return observed_write

    def respond(self) -> None:
        """Check for the client before the first bytes go out. After them, it may rightly leave."""
        if not self._has_responded:
            self._has_responded = True
            if self._request.client_left is None and not self._request._is_long_lived:
                self._request.client_left = _has_left(self._socket)

    def end(self, error: BaseException | None = None) -> None:
        self.respond()
        # Websocket libraries raise these to keep the server from responding on their socket.
        is_hangup = self._is_websocket and isinstance(error, ConnectionError | StopIteration)
        raised = error is not None and error is not self._write_error and not is_hangup
        self._request._end(raised=raised or self._has_failed)


class _Body:
    """A response body. The request ends when it is exhausted, fails or is closed."""

    def __init__(self, body: Iterable[bytes], exchange: _Exchange) -> None:
        self._body, self._exchange = body, exchange
        self._chunks: Iterator[bytes] | None = None

    def __iter__(self) -> Iterator[bytes]:
        return self

    def __next__(self) -> bytes:
        try:
            if self._chunks is None:
                self._chunks = iter(self._body)
            chunk = next(self._chunks)
        except BaseException as error:
            self._exchange.end(None if isinstance(error, StopIteration) else error)
            raise
        if chunk:
            self._exchange.respond()
        return chunk

    def close(self) -> None:
        try:
            if hasattr(self._body, "close"):
                self._body.close()
        except BaseException as error:
            self._exchange.end(error)
            raise
        self._exchange.end()


class _SizedBody(_Body):
    """A body with a length, from which a server may infer ``Content-Length``."""

    def __len__(self) -> int:
        return len(cast("Sized", self._body))


def _has_left(client: socket.socket | None) -> bool | None:
    """Return whether the peer has closed, or None if that is unknown. Never waits or consumes."""
    if client is None or not hasattr(select, "poll"):
        return None
    try:
        poll = select.poll()
        poll.register(client, select.POLLIN | _PEER_CLOSED)
        ready = poll.poll(0)
        if not ready:
            return False
        # A TLS socket cannot peek. Any other is readable, so this does not wait.
        if ready[0][1] & (_PEER_CLOSED | select.POLLHUP | select.POLLERR) or (
            not hasattr(client, "cipher") and not client.recv(1, socket.MSG_PEEK)
        ):
            return True
    except ConnectionError:
        return True
    except (OSError, TypeError, ValueError):
        return None
    return False if _PEER_CLOSED else None
