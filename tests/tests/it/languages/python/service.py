"""A web service with two forked workers. On version 2.0.0 its requests hang."""

import os
import sys
import threading
import time

from cairn_game import Rules

rules = Rules(sys.argv[1], "my_game/prod")
rules.serve_requests(timeout=1)
parent = os.getpid()


def handle() -> None:
    """Serve one request."""
    with rules.request():
        if rules.live().version == "2.0.0":
            threading.Event().wait()


for _ in range(2):
    if os.fork() == 0:
        while os.getppid() == parent:
            threading.Thread(target=handle, daemon=True).start()
            time.sleep(0.1)
        os._exit(0)
print("ready", flush=True)
os.wait()
