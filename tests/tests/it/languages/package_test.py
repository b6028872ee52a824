"""Tests of the wheel that the shared cases cannot express. They use the agent at CAIRN_GAMES."""

import datetime as dt
import functools
import multiprocessing
import os
import subprocess
import sys
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path, PureWindowsPath
from uuid import UUID

from cairn_game import Kind, Rules, RulesError, Value, player_id
from cairn_game.events import Consumer, Event, EventsError, Publisher

TIMEOUT = 60
BURST = 300
# Garbage collection would flush, so workers keep their publishers until they exit.
PUBLISHERS: list[Publisher] = []
LATE_IMPORT = """
import multiprocessing

def work():
    import package_test
    package_test._publish("late")

multiprocessing.get_context("fork").Process(target=work).start()
"""


def _publish(topic: str) -> None:
    PUBLISHERS.append(Publisher())
    for number in range(BURST):
        PUBLISHERS[-1].publish(topic, number)


def _publish_after_main_thread(topic: str) -> None:
    def publish() -> None:
        threading.main_thread().join()
        _publish(topic)

    threading.Thread(target=publish).start()


def _python(code: str) -> None:
    command = [sys.executable, "-B", "-c", code]
    subprocess.run(command, cwd=os.path.dirname(__file__), check=True, timeout=TIMEOUT)


class _Package(unittest.TestCase):
    def setUp(self) -> None:
        self.rules = Rules(os.environ["CAIRN_GAMES"], "cases/dev", zone="sa-east")
        self.addCleanup(self.rules.close)

    def run_worker(self, call: Callable[[], object]) -> None:
        worker = multiprocessing.get_context("fork").Process(target=call, daemon=True)
        worker.start()
        worker.join(TIMEOUT)
        self.assertEqual(worker.exitcode, 0)

    def check_flushed(self, topic: str, work: Callable[[], object]) -> None:
        with self.subTest(topic), Consumer(topic, topics=[topic]) as consumer:
            self.assertIsNotNone(consumer.poll(TIMEOUT))
            work()
            for number in range(BURST):
                event = consumer.poll(TIMEOUT)
                assert isinstance(event, Event) and event.payload == number, (number, event)
                consumer.ack(event)

    def test_values_behave_like_their_python_values(self) -> None:
        for name, plain in {
            "open": False,
            "coins": 100,
            "bonus": Decimal("1.25"),
            "home": "crypt",
            "cooldown": dt.timedelta(seconds=90),
            "opened": dt.datetime(2026, 1, 1, tzinfo=dt.timezone.utc),
        }.items():
            value = self.rules.param(name)
            self.assertEqual((value, bool(value), hash(value)), (plain, bool(plain), hash(plain)))
            self.assertEqual(plain, value)
            self.assertNotEqual(value, 5)
        self.assertEqual(self.rules.param("coins"), Value("other", Kind.INT, 100, ""))
        self.assertNotEqual(self.rules.param("coins"), Value("coins", Kind.DECIMAL, 100, ""))
        self.assertTrue(Value("home", Kind.ENUM, 0, "meadow"))
        self.assertTrue(Value("wait", Kind.DURATION, 2**63 - 1, ""))

    def test_forked_workers_draw_other_seeds(self) -> None:
        seeds: multiprocessing.SimpleQueue[int] = multiprocessing.get_context("fork").SimpleQueue()

        def draw() -> None:
            seeds.put(self.rules.eval("visit").seed)
            seeds.put(self.rules.roll("gems").seed)

        draw()
        self.run_worker(draw)
        self.run_worker(draw)
        draw()
        self.assertEqual(len({seeds.get() for _ in range(8)}), 8)

    def test_a_uuid_is_the_same_player_as_in_the_api(self) -> None:
        login = functools.partial(self.rules.eval, "login", now_ms=0, seed=1, rates={"logins": 0})
        for digit in range(10):
            text = f"123E4567-e89b-12d3-a456-42661417400{digit}"
            self.assertEqual(player_id(text), 0xB6680701FC8C52D3 ^ digit)
            expected = login(player=player_id(text))
            for uuid in (text, UUID(text)):
                self.assertEqual(login(player=uuid), expected)

    def test_rules_and_reads_identify_a_player_alike(self) -> None:
        players: list[int | UUID | str] = [17, UUID("9f1c2d3e-0a1b-4c2d-8000-00805f9b34fb"), "zoë"]
        for player in [*players, "bob"]:
            is_tester = self.rules.eval("visit", seed=1, player=player).outcomes[0]["tester"]
            self.assertEqual(is_tester, player in players)
            found = self.rules.param_for("season", player)
            expected = ("reef", "testers") if is_tester else ("crypt", "scheduled")
            self.assertEqual((found, found.variant), expected)
        self.assertFalse(self.rules.param_for("open", 17))
        self.assertEqual(self.rules.pin().param_for("tiers", 17).variant, "scheduled")

    def test_a_path_may_be_an_object(self) -> None:
        with self.assertRaisesRegex(RulesError, "missing-bundle"):
            Rules(Path("no-agent"), "cases/dev", bundle=Path("missing-bundle"))
        content, name = self.rules.pin(), "config/server.yaml"
        for path in (Path(name), PureWindowsPath(name)):
            self.assertEqual(content.file(path), content.file(name))

    def test_a_worker_does_not_inherit_held_locks(self) -> None:
        with ThreadPoolExecutor(1) as other:
            other.submit(self.rules._handle.lock.acquire).result()
            try:
                self.run_worker(self.rules.tick)
            finally:
                other.submit(self.rules._handle.lock.release)
        with Publisher() as publisher, publisher._polling:
            self.run_worker(lambda: self.assertRaisesRegex(EventsError, "fork", publisher.poll))
        self.rules.tick()

    def test_events_are_flushed_at_exit(self) -> None:
        def plain_fork() -> None:
            if (child := os.fork()) == 0:
                _publish("plain")
                os._exit(3)
            self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), 3)

        self.check_flushed("plain", plain_fork)
        self.check_flushed("late", lambda: _python(LATE_IMPORT))
        self.check_flushed("main", lambda: _python("import package_test as t; t._publish('main')"))
        fork, server = (
            multiprocessing.get_context("fork"),
            multiprocessing.get_context("forkserver"),
        )
        for topic, process, target in (
            ("fork", fork.Process, _publish),
            ("thread", fork.Process, _publish_after_main_thread),
            ("forkserver", server.Process, _publish),
        ):
            self.check_flushed(topic, process(target=target, args=[topic]).start)


if __name__ == "__main__":
    unittest.main()
