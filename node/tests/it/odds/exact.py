"""Prints loot tables and their odds in exact fractions, as JSON.

This follows docs/reference.md and shares no method with Cairn: it enumerates every outcome of a
roll, and solves the balance equations of the miss counts by Gauss-Jordan elimination.
"""

import json
import random
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from fractions import Fraction
from functools import partial


@dataclass(eq=False)
class Entry:
    """Without a weight and a chance, the entry is guaranteed."""

    name: str
    gives: "str | Table"
    weight: int = 0
    chance: Fraction = Fraction(0)
    count: tuple[int, int] = (1, 1)
    level: int = 0
    after: int = 0
    soft_from: int = 0
    soft_step: int = 0
    or_better: tuple[str, ...] = ()


@dataclass
class Table:
    name: str
    entries: list[Entry]
    rolls: tuple[int, int] = (1, 1)
    unique: bool = False


Misses = frozenset[tuple[Entry, int]]
# The miss counts above 0, and the items that the roll has given so far.
State = tuple[Misses, frozenset[str]]
Outcomes = dict[State, Fraction]
ONE = Fraction(1)


def mix(parts: Iterable[tuple[Fraction, Outcomes]]) -> Outcomes:
    mixed: Outcomes = defaultdict(Fraction)
    for share, outcomes in parts:
        for state, probability in outcomes.items():
            if share:
                mixed[state] += share * probability
    return mixed


def then(outcomes: Outcomes, step: Callable[[State], Outcomes]) -> Outcomes:
    return mix((probability, step(state)) for state, probability in outcomes.items())


def uniform(bounds: tuple[int, int], step: Callable[[int], Outcomes]) -> Outcomes:
    numbers = range(bounds[0], bounds[1] + 1)
    return mix((ONE / len(numbers), step(number)) for number in numbers)


@dataclass
class Player:
    level: int
    has_pity: bool

    def record(self, state: State, tried: list[Entry], dropped: str) -> State:
        misses = dict(state[0])
        for entry in tried:
            before = misses.pop(entry, 0)
            if self.has_pity and entry.after and dropped not in (entry.name, *entry.or_better):
                misses[entry] = before + 1
        return frozenset(misses.items()), state[1]

    def give(self, entry: Entry, state: State) -> Outcomes:
        gives = entry.gives
        if isinstance(gives, Table):
            return uniform(entry.count, partial(self.request, gives, state))
        return uniform(entry.count, lambda n: {(state[0], state[1] | {gives}) if n else state: ONE})

    def trial(self, entry: Entry, state: State) -> Outcomes:
        chance = ONE if 0 < entry.after <= dict(state[0]).get(entry, 0) else entry.chance
        hit = self.give(entry, self.record(state, [entry], entry.name))
        return mix([(chance, hit), (1 - chance, {self.record(state, [entry], ""): ONE})])

    def draw(self, pool: list[Entry], unique: bool, draws: int, state: State) -> Outcomes:
        if not pool or not draws:
            return {state: ONE}
        misses = defaultdict(int, state[0])
        due = [e for e in pool if 0 < e.after <= misses[e]]
        boosts = {e: e.soft_step * max(0, misses[e] - e.soft_from + 1) for e in pool}
        weights = {e: e.weight + (0 if e in due else boosts[e]) for e in pool}
        parts = []
        for drawn, weight in weights.items():
            entry = due[0] if due and drawn.name not in due[0].or_better else drawn
            rest = [e for e in pool if not (unique and e is entry)]
            given = self.give(entry, self.record(state, pool, entry.name))
            later = then(given, partial(self.draw, rest, unique, draws - 1))
            parts.append((Fraction(weight, sum(weights.values())), later))
        return mix(parts)

    def request(self, table: Table, state: State, rolls: int) -> Outcomes:
        eligible = [e for e in table.entries if e.level <= self.level]
        draw = partial(self.draw, [e for e in eligible if e.weight], table.unique)
        outcomes = {state: ONE}
        for entry in eligible:
            if rolls and not entry.weight and not entry.chance:
                outcomes = then(outcomes, partial(self.give, entry))
        for _ in range(rolls):
            for entry in eligible:
                if entry.chance:
                    outcomes = then(outcomes, partial(self.trial, entry))
            outcomes = then(outcomes, lambda s: uniform(table.rolls, lambda n: draw(n, s)))
        return outcomes

    def odds(self, table: Table) -> dict[str, Fraction]:
        states: list[Misses] = [frozenset()]
        rolls = []
        for misses in states:
            rolls.append(self.request(table, (misses, frozenset()), 1))
            states.extend(dict.fromkeys(m for m, _ in rolls[-1] if m not in states))
        size = len(states)
        rows = [[-Fraction(i == j) for j in range(size + 1)] for i in range(size)]
        for source, outcomes in enumerate(rolls):
            for (misses, _), probability in outcomes.items():
                rows[states.index(misses)][source] += probability
        rows = [*rows[1:], [ONE] * (size + 1)]
        for i in range(size):
            pivot = rows.pop(next(j for j in range(i, size) if rows[j][i]))
            pivot = [value / pivot[i] for value in pivot]
            rows = [
                [a - r[i] * b if b else a for a, b in zip(r, pivot, strict=True)] if r[i] else r
                for r in rows
            ]
            rows.insert(i, pivot)
        odds: dict[str, Fraction] = defaultdict(Fraction)
        for (_, items), probability in mix(
            zip((row[-1] for row in rows), rolls, strict=True)
        ).items():
            for item in items:
                odds[item] += probability
        return odds


def block(head: str, attributes: dict[str, object], inner: str = "") -> str:
    lines = "".join(f"{name} = {value}\n" for name, value in attributes.items() if value)
    return f"{head} {{\n{lines}{inner}}}\n"


def source(table: Table) -> str:
    inner = ""
    for e in table.entries:
        inner += block(
            f'entry "{e.name}"',
            {
                "item": isinstance(e.gives, str) and json.dumps(e.gives),
                "table": isinstance(e.gives, Table) and e.gives.name,
                "weight": e.weight,
                "chance": e.chance,
                "guaranteed": not e.weight and not e.chance and "true",
                "count": list(e.count),
                "when": e.level and f"trigger.level >= {e.level}",
            },
        )
        if e.after:
            inner += block(
                f'pity "{e.name}"',
                {
                    "after": e.after,
                    "soft_from": e.soft_from,
                    "soft_step": e.soft_step,
                    "or_better": e.or_better and json.dumps(e.or_better),
                },
            )
    return block(
        f'loot_table "{table.name}"',
        {
            "id": f'"game/{table.name}"',
            "on": "kill",
            "rolls": list(table.rolls),
            "unique": table.unique and "true",
        },
        inner,
    )


def random_table(rng: random.Random, name: str, inner: Table | None) -> Table:
    """Entries share items, so that an item's chance is not a sum."""
    entries = [Entry(f"e{i}", rng.choice("abcd"), rng.randint(1, 30)) for i in range(3)]
    entries.append(Entry("trial", rng.choice("abcd"), chance=Fraction(rng.randint(1, 6), 7)))
    pity = rng.choice(entries)
    pity.after = rng.randint(2, 3)
    if pity.weight and rng.random() < 0.5:
        pity.soft_from, pity.soft_step = 1, rng.randint(1, 20)
    entries.append(Entry("always", rng.choice("ae")))
    rng.choice([e for e in entries if e is not pity]).count = (0, 2)
    rng.choice(entries[2:]).level = 40
    if inner:
        rng.choice(entries).gives = inner
    rolls = rng.choice([(1, 1), (1, 2), (2, 2)])
    return Table(name, entries, rolls, rolls[1] > 1 and rng.random() < 0.6)


def main() -> None:
    common = Entry("common", "common", 994)
    tables = [
        Table("hard", [common, Entry("rare", "rare", 6, after=89)]),
        Table("soft", [common, Entry("rare", "rare", 6, after=39, soft_from=30, soft_step=60)]),
        Table("queue", [common, Entry("x", "x", 70, after=2), Entry("y", "y", 300, after=3)]),
        Table(
            "tiers",
            [
                common,
                Entry("five", "five", 6, after=8, soft_from=5, soft_step=99),
                Entry("four", "four", 51, after=3, or_better=("five",)),
            ],
        ),
    ]
    rng = random.Random(1)
    for number in range(8):
        inner = random_table(rng, f"inner{number}", None)
        tables += [inner, random_table(rng, f"outer{number}", inner)]
    expected: dict[int, dict[str, object]] = {1: {}, 40: {}}
    for level, by_table in expected.items():
        for table in tables:
            both = [Player(level, has_pity).odds(table) for has_pity in (False, True)]
            by_table[table.name] = {
                item: [round(odds[item] * 10**12) for odds in both] for item in both[0]
            }
    print(json.dumps({"rules": "".join(map(source, tables)), "trillionths": expected}))


if __name__ == "__main__":
    main()
