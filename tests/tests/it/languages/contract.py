"""The requests of contract.rs, and signal handlers that interrupt the SDK."""

import asyncio
import atexit
import contextlib
import faulthandler
import itertools
import os
import posix
import signal
import sys
import threading
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType

from cairn_game import Plain, Rules, RulesError
from cairn_game.events import Consumer, Event, EventsError, Publisher

TIMEOUT = 120
FIELDS: dict[str, Plain] = {"level": 10, "zone": "crypt", "first": False, "took": "0s", "share": 0}


def _work(rules: Rules, caller: int) -> None:
    answer = rules.eval("boss_kill", {"born": caller, **FIELDS}, seed=1, misses={})
    assert answer.outcomes[0].values["born"].raw == caller


def share(rules: Rules) -> str:
    """Evaluate from tasks and threads, until the version has changed."""
    changed = asyncio.Event()

    async def evaluate(caller: int) -> None:
        for count in itertools.count():
            _work(rules, caller)
            await asyncio.to_thread(_work, rules, caller)
            if changed.is_set():
                return
            if count > caller * 20 and rules.update():
                changed.set()

    async def run() -> None:
        await asyncio.wait_for(asyncio.gather(*map(evaluate, range(1, 5))), TIMEOUT)

    asyncio.run(run())
    return "shared"


def stop(rules: Rules, how: str) -> None:
    """Close the rules in an exit handler, or in a signal handler that interrupts an evaluation."""
    faulthandler.dump_traceback_later(TIMEOUT, exit=True)

    def work() -> None:
        with contextlib.suppress(RulesError):
            while True:
                _work(rules, 1)

    if how == "exiting":
        atexit.register(print, "closed")
        for one in (rules, rules.pinned(), Publisher(), Consumer("exiting")):
            atexit.register(one.close)
        threading.Thread(target=work, daemon=True).start()
        sys.exit(0)

    def handler(*_: object) -> None:
        rules.close()
        if how != "return":
            (os._exit if how == "os._exit" else sys.exit)(0)

    class Interrupting(int):
        def __str__(self) -> str:
            signal.raise_signal(signal.SIGTERM)
            return "1"

    # Hides the exit status from the library, so that only the close can make the exit orderly.
    atexit.register(posix._exit, 0)
    signal.signal(signal.SIGTERM, handler)
    try:
        raise BlockingIOError
    except BlockingIOError:
        # The game survives this error, so the handler's close must not report it.
        _work(rules, Interrupting(1))
    sys.exit(0)


_Action = Callable[[], object]


def _interruptions() -> Iterator[Callable[[_Action, _Action], None]]:
    """Yield functions that run a call and a handler, with the signal one step later each time."""
    left = -1

    def step(_frame: FrameType, event: str, _argument: object) -> None:
        nonlocal left
        # Python runs handlers when a function begins, and after a built-in one returns.
        if event in ("call", "c_return"):
            left -= 1
            if left == -1:
                signal.raise_signal(signal.SIGTERM)

    def run(call: _Action, handler: _Action) -> None:
        faulthandler.dump_traceback_later(TIMEOUT, exit=True)
        signal.signal(signal.SIGTERM, lambda *_: handler())
        sys.setprofile(step)
        try:
            call()
        finally:
            sys.setprofile(None)
        if left >= 0:
            handler()

    for steps in itertools.count():
        if left >= 0:
            return
        left = steps
        yield run


class _Signals(unittest.TestCase):
    def setUp(self) -> None:
        self.rules = Rules(Path(os.environ["CAIRN_GAMES"]), "cases/dev")
        self.addCleanup(self.rules.close)

    def test_a_handler_and_the_interrupted_call_get_their_own_answers(self) -> None:
        def handler() -> None:
            _work(self.rules, 2)
            self.rules.update()
            self.rules.idle()
            self.assertEqual(self.rules.param("coins"), 100)

        for run in _interruptions():
            run(lambda: _work(self.rules, 1), handler)

    def test_a_handler_and_the_interrupted_call_get_their_own_drops(self) -> None:
        expected = {seed: self.rules.roll("gems", 4, seed=seed) for seed in (1, 2)}
        self.assertNotEqual(expected[1].drops, expected[2].drops)

        def roll(seed: int) -> None:
            self.assertEqual(self.rules.roll("gems", 4, seed=seed), expected[seed])

        for run in _interruptions():
            run(lambda: roll(1), lambda: roll(2))

    def test_a_handler_closes_rules(self) -> None:
        def evaluate() -> None:
            with pin, contextlib.suppress(RulesError):
                pin.update()
                _work(pin, 1)

        for run in _interruptions():
            pin = self.rules.pinned()
            run(evaluate, pin.close)
            self.assertRaises(RulesError, pin.update)
            self.assertRaises(RulesError, _work, pin, 1)

    def test_a_handler_closes_a_publisher_and_no_accepted_event_is_lost(self) -> None:
        accepted: list[int] = []

        def publish() -> None:
            with publisher, contextlib.suppress(EventsError):
                publisher.publish("signals", number)
                accepted.append(number)

        with Consumer("signals", topics=["signals"]) as consumer:
            self.assertIsNotNone(consumer.poll(TIMEOUT))
            number = 0
            for run in _interruptions():
                publisher, number = _PatientPublisher(), number + 1
                run(publish, publisher.close)
            self.assertTrue(accepted)
            for expected in accepted:
                event = consumer.poll(TIMEOUT)
                assert isinstance(event, Event) and event.payload == expected, (expected, event)

    def test_a_handler_polls_and_closes_a_consumer(self) -> None:
        def handler() -> None:
            consumer.poll(float("inf") if consumer._is_polling else 0)
            consumer.close()

        for run in _interruptions():
            consumer = Consumer("signals", agent="unix:missing.sock")
            with contextlib.suppress(EventsError):
                run(consumer.poll, handler)
            self.assertRaisesRegex(EventsError, "closed", consumer.poll)


class _PatientPublisher(Publisher):
    def close(self, timeout: float = TIMEOUT) -> None:
        super().close(timeout)


if __name__ == "__main__":
    unittest.main()
