"""One application in Flask and in FastAPI. With HARMFUL set, version 2.0.0 breaks `/wave`."""

import asyncio
import os
from collections.abc import AsyncIterator

import fastapi
import flask
from cairn_game import Rules, asgi, wsgi
from fastapi.responses import StreamingResponse

rules = Rules(os.environ["CAIRN_GAMES"], "my_game/prod")


def _is_new() -> bool:
    return rules.live().version == "2.0.0"


def _is_broken() -> bool:
    return _is_new() and "HARMFUL" in os.environ


def in_flask() -> object:
    """Return the application for gunicorn. Flask catches its error, and answers with 500."""
    app = flask.Flask(__name__)
    app.logger.disabled = True

    @app.get("/wave")
    def wave() -> str:
        if _is_broken():
            raise KeyError
        return str(rules.param("monsters_per_player").value)

    app.add_url_rule("/healthz", "health", lambda: ("", 503 if _is_new() else 200))
    app.add_url_rule("/offer", "offer", lambda: flask.abort(404) if _is_new() else "")
    return wsgi.CairnMiddleware(app, rules, exclude=["/healthz"])


def in_fastapi() -> object:
    """Return the application for uvicorn. Its harmful handler outlasts the client, and succeeds."""
    app = fastapi.FastAPI()
    app.add_middleware(asgi.CairnMiddleware, rules=rules, exclude=["/healthz"])

    @app.get("/wave")
    async def wave(request: fastapi.Request) -> str:
        while _is_broken() and (await request.receive())["type"] != "http.disconnect":
            pass
        return str(rules.param("monsters_per_player").value)

    @app.get("/healthz")
    def health() -> fastapi.Response:
        return fastapi.Response(status_code=503 if _is_new() else 200)

    @app.get("/offer")
    def offer() -> None:
        if _is_new():
            raise fastapi.HTTPException(404)

    @app.get("/events")
    def events() -> StreamingResponse:
        async def quiet() -> AsyncIterator[str]:
            yield ": open\n\n"
            await asyncio.Event().wait()

        return StreamingResponse(quiet(), media_type="text/event-stream")

    return app
