"""The request scope of a web service."""

from __future__ import annotations

from collections.abc import Iterable
from http import HTTPStatus
from typing import Final

from ._native import Handle, library

SCOPE_KEY: Final = "cairn.request"
"""The key under which middleware passes the :class:`RequestScope` to the application."""


class RequestScope:
    """One request, from :meth:`Rules.request` or the middleware."""

    def __init__(self, raw: Handle, *, changed: bool) -> None:
        """Take ownership of a request that has begun."""
        self.changed = changed
        """What :meth:`Rules.update` would have returned when it began."""
        self.status = 0
        """Set it to the HTTP status of the response. From 500, the request has failed."""
        self.ok: bool | None = None
        """Set it to override the status and any exception. An overdue request still fails."""
        self.client_left: bool | None = None
        """Whether the client left before any response. Set it always, if the server can tell."""
        self._raw, self._is_long_lived = raw, False

    def set_long_lived(self) -> None:
        """Declare a long poll or a stream, which is never overdue."""
        self._is_long_lived = True
        library.cairn_request_long_lived(self._raw)

    def _end(self, *, raised: bool) -> None:
        """End the request. Further calls have no effect."""
        raw, self._raw = self._raw, Handle()
        if self.client_left is not None:
            library.cairn_request_client_left(raw, self.client_left)
        ok = not raised and self.status < HTTPStatus.INTERNAL_SERVER_ERROR
        library.cairn_request_end(raw, ok if self.ok is None else self.ok)


def is_a(error: BaseException, name: str) -> bool:
    """Test for a class by its full name, so that its package need not be imported."""
    return any(f"{kind.__module__}.{kind.__name__}" == name for kind in type(error).__mro__)


def is_failure(error: BaseException) -> bool:
    """Return whether an exception that leaves a handler is a failure, not a way to respond."""
    if isinstance(error, GeneratorExit) or is_a(error, "django.http.response.Http404"):
        return False
    status = None
    if is_a(error, "werkzeug.exceptions.HTTPException"):
        # `abort(response)` has no code of its own.
        response = getattr(error, "response", None)
        status = getattr(response, "status_code", getattr(error, "code", None))
    elif is_a(error, "starlette.exceptions.HTTPException"):
        status = getattr(error, "status_code", None)
    # Timeouts cancel a handler with errors that are no Exception, so those fail too.
    return not isinstance(status, int) or status >= HTTPStatus.INTERNAL_SERVER_ERROR


def is_event_stream(content_type: str) -> bool:
    """Return whether a ``Content-Type`` is that of server-sent events."""
    return content_type.partition(";")[0].strip().lower() == "text/event-stream"


def path_set(paths: Iterable[str]) -> frozenset[str]:
    """Collect paths. A string is one path, not its characters."""
    return frozenset([paths] if isinstance(paths, str) else paths)
