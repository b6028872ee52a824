"""A process with only a stream open. It evaluates once, and then prints each version it reads."""

import sys
import time

from cairn_game import Rules

rules = Rules(sys.argv[1], "my_game/prod")
with rules.request() as request:
    request.set_long_lived()
    rules.eval("wave_start", {"players": 4}, seed=1)
    pin = rules.pinned()
    first = rules.live().version
    print("ready", first, flush=True)
    while rules.live().version == first:
        time.sleep(0.05)
with rules.request() as request:
    print("followed", rules.live().version, request.changed, pin.live().version, flush=True)
