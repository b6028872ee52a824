"""The request scope of a web service."""

from __future__ import annotations

from http import HTTPStatus

from ._native import Handle, library


class RequestScope:
    """One request, from :meth:`Rules.request`."""

    def __init__(self, raw: Handle, *, changed: bool) -> None:
        """Take ownership of a request that has begun."""
        self.changed = changed
        """What :meth:`Rules.update` would have returned when it began."""
        self.status = 0
        """Set it to the HTTP status of the response. From 500, the request has failed."""
        self.ok: bool | None = None
        """Set it to override the status and any exception. An overdue request still fails."""
        self._raw = raw

    def set_long_lived(self) -> None:
        """Declare a long poll or a stream, which is never overdue."""
        library.cairn_request_long_lived(self._raw)

    def _end(self, *, raised: bool) -> None:
        raw, self._raw = self._raw, Handle()
        ok = not raised and self.status < HTTPStatus.INTERNAL_SERVER_ERROR
        library.cairn_request_end(raw, ok if self.ok is None else self.ok)
