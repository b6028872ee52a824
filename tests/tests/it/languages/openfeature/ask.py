"""A game that knows OpenFeature and nothing of Cairn.

Prints a parameter and a rule for each line it reads.
"""

import os
import sys

from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider
from openfeature.evaluation_context import EvaluationContext

api.set_provider(OFREPProvider(os.environ["CAIRN_ADDR"]))
flags = api.get_client()
fields = {"players": 4, "cairn.now_ms": 1_800_000_000_000, "rank": {"of": "somebody else"}}
wave = EvaluationContext("player-7", fields)
for _ in sys.stdin:
    monsters = flags.get_integer_details("monsters_per_player", -1, wave)
    fires = str(flags.get_boolean_value("wave_spawns", False, wave)).lower()
    everything = flags.get_object_value("wave_spawns.outcomes", {}, wave)
    missing = flags.get_boolean_details("no_such_flag", True, wave)
    spawned = everything["outcomes"][0]["payload"]["monsters"]
    reason, kept = monsters.reason, str(missing.value).lower()
    print(monsters.value, reason, fires, spawned, kept, missing.error_code.value, flush=True)
