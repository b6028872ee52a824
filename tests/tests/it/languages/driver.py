"""Answers the shared cases with the wheel that is installed here."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import datetime as dt
import os
import re
import sys
from decimal import Decimal
from typing import Any

from cairn_game import HOST, Answer, Drop, Kind, Misses, Plain, Rules, RulesError, Value

from content import check_borrowing, read, read_for
from contract import share, stop

ZONES = ("meadow", "crypt", "reef")


def plain(value: Value) -> str:
    """Write a value as the cases do."""
    if value.kind is Kind.BOOL:
        return "true" if value.value else "false"
    return value.text if value.kind in (Kind.ENUM, Kind.SYMBOL) else str(value.raw)


def fallen(drops: list[Drop]) -> str:
    """Write what fell."""
    return ",".join(f"{drop.item}*{drop.count}" for drop in drops)


def missed(misses: Misses) -> str:
    """Write what is to be kept with the player."""
    known = "".join(f" {table}.{entry}={count}" for (table, entry), count in misses.items())
    return f" ; pity{known}" if known else ""


def decided(answer: Answer) -> str:
    """Write what an evaluation decided."""
    text = "fired=" + ",".join(answer.fired)
    if answer.off:
        text += " off=" + ",".join(answer.off)
    for outcome in answer.outcomes:
        text += f" ; {outcome.rule} {outcome.label} {'cluster' if outcome.broadcast else 'caller'}"
        if outcome.drops:
            text += " loot=" + fallen(outcome.drops)
        text += "".join(f" {name}={plain(value)}" for name, value in outcome.values.items())
    return text + missed(answer.misses)


def meant(name: str, raw: int) -> Plain:
    """Give a field as a person would write it."""
    if name == "zone":
        return ZONES[raw] if raw < len(ZONES) else f"#{raw}"
    if name == "first":
        return raw == 1
    if name == "took":
        return dt.timedelta(milliseconds=raw)
    return Decimal(raw).scaleb(-6) if name == "share" else raw


def answer(rules: Rules, kind: str, what: str, words: dict[str, str], misses: Misses) -> str:
    """Answer one line."""
    if kind == "param":
        try:
            return plain(rules.param(what))
        except RulesError:
            return "none"
    if kind == "signal":
        rules.signal(False, what)
        return "signalled"
    if kind not in ("eval", "roll"):
        has_player = kind in ("player", "param_for", "value_for")
        query = (kind, what, words)
        return read_for(rules, *query) if has_player else read(rules.pin(), *query)
    first = ask(rules, kind, what, words, misses)
    if "seed" not in words:
        second = ask(rules, kind, what, words, misses)
        replay = ask(rules, kind, what, {**words, "seed": str(first.seed)}, misses)
        return "fresh" if first.seed != second.seed and replay == first else "stale"
    assert first.seed == int(words["seed"])
    return decided(first) if kind == "eval" else f"loot={fallen(first.drops)}{missed(first.misses)}"


def ask(rules: Rules, kind: str, what: str, words: dict[str, str], misses: Misses) -> Answer:
    """Evaluate or roll, with only the inputs that the line has."""
    numbers = {"seed": "seed", "player": "player", "now": "now_ms"}
    inputs: dict[str, Any] = {to: int(words[name]) for name, to in numbers.items() if name in words}
    inputs["fields"] = {
        name: meant(name, int(raw))
        for name, raw in words.items()
        if name not in (*numbers, "count", "on", "pity") and "." not in name
    }
    for name, raw in words.items():
        if name.startswith("rate."):
            inputs.setdefault("rates", {})[name[5:]] = int(raw)
        if name.startswith("active."):
            inputs.setdefault("active", {})[name[7:]] = raw == "1"
    if "pity" not in words:
        inputs["misses"] = misses
    if kind == "roll":
        return rules.roll(what, int(words["count"]), on=words.get("on"), **inputs)
    return rules.eval(what, **inputs)


def follow(rules: Rules, kind: str) -> str:
    """Answer a line that may change the version."""
    if kind == "share":
        return share(rules)
    try:
        return "changed" if (rules.tick() if kind == "tick" else rules.update()) else "unchanged"
    except RulesError:
        return "refused"


def fail(rules: Rules, how: str) -> None:
    """End with an error, and close the rules on the way."""
    if how == "exiting":
        atexit.register(rules.close)
        sys.exit(1)
    if how == "finally":
        try:
            raise RuntimeError(how)
        finally:
            rules.close()
    with rules:
        raise RuntimeError(how)


def recover(rules: Rules, how: str) -> None:
    """End normally, and close the rules in an exception handler."""
    if how == "match":
        with contextlib.suppress(EOFError), rules.pinned():
            raise EOFError
    try:
        raise KeyboardInterrupt if how == "interrupt" else EOFError
    except KeyboardInterrupt:
        rules.close()
    except EOFError:
        if how == "finish":
            rules.finish()
        else:
            with rules:
                rules.tick()
    sys.exit(0)


def fork(rules: Rules, status: str) -> None:
    """End after a worker that uses the inherited rules and does not close them."""
    reading, writing = os.pipe()
    if os.fork() == 0:
        # The test reads the last connection, so the parent reports first.
        os.read(reading, 1)
        rules.tick()
        answer(rules, "param", "nobody", {}, {})
        os._exit(int(status))
    rules.close()
    os.write(writing, b".")
    sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))


def serve(rules: Rules) -> None:
    """Serve four requests, of which two fail."""
    rules.serve_requests(timeout=60)
    with rules.request() as request:
        request.set_long_lived()
    with rules.request() as request:
        request.status = 503
    with contextlib.suppress(asyncio.CancelledError), rules.request():
        raise asyncio.CancelledError
    with rules.request() as request:
        request.status, request.ok = 503, True
    print("served", flush=True)


def main() -> None:
    """Read asks and print answers."""
    state, channel = sys.argv[1:]
    check_borrowing(state, channel)
    places: dict[str, Rules] = {}
    for line in sys.stdin:
        kind, what, *rest = line.split()
        words = dict(word.split("=") for word in rest)
        place = words.pop("at", "/")
        misses: Misses = {}
        for name in [name for name in words if name.startswith("pity.")]:
            _, table, entry = name.split(".")
            misses[table, entry] = int(words.pop(name))
        if place not in places:
            zone, shard = (HOST, HOST) if place == "host" else place.split("/")
            places[place] = Rules(state, channel, zone=zone, shard=shard)
        if kind == "serve":
            serve(places[place])
            continue
        if kind == "idle":
            places[place].idle()
            continue
        if kind in ("tick", "update", "share"):
            print(follow(places[place], kind), flush=True)
            continue
        if kind == "pin":
            places[what] = places[place].pinned()
            print("pinned", flush=True)
            continue
        if end := {"recover": recover, "fail": fail, "fork": fork, "stop": stop}.get(kind):
            end(places[place], what)
        try:
            print(answer(places[place], kind, what, words, misses), flush=True)
        except RulesError as error:
            omitted = re.search(r"needs (?:the counter )?`(\w+)`", str(error))
            print(f"omitted {omitted[1]}" if omitted else "refused", flush=True)
    for rules in places.values():
        rules.close()


if __name__ == "__main__":
    main()
