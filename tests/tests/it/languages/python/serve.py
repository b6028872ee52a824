"""Runs web.py under the server in the argument, and sends it requests."""

import contextlib
import os
import socket
import subprocess
import sys
import threading
import time
import urllib.request

CLIENT_TIMEOUT = 2
listener = socket.create_server(("127.0.0.1", 0))
base, descriptor = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
arguments = {
    "gunicorn": f"--preload --workers 2 --no-control-socket -b fd://{descriptor} web:in_flask()",
    "uvicorn": f"--fd {descriptor} --factory web:in_fastapi",
}[sys.argv[1]]
server = subprocess.Popen(
    [sys.executable, "-m", sys.argv[1], "--log-level", "warning", *arguments.split()],
    cwd=os.path.dirname(__file__),
    pass_fds=[descriptor],
)
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def get(path: str, timeout: float | None = CLIENT_TIMEOUT) -> None:
    """Send one request, whatever its result."""
    with contextlib.suppress(OSError), opener.open(base + path, timeout=timeout) as response:
        response.read()


opener.open(base + "/wave").close()
threading.Thread(target=get, args=["/events", None], daemon=True).start()
# The gate needs a record of the baseline.
for _ in range(200):
    get("/wave")
print("ready", flush=True)
while server.poll() is None:
    for path in ("/healthz", "/offer", "/wave"):
        threading.Thread(target=get, args=[path], daemon=True).start()
    time.sleep(0.1)
