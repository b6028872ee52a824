"""The Python driver of events.rs."""

import json
import sys
from collections.abc import Callable

from cairn_game import Rules
from cairn_game.events import Consumer, Event, EventsError, Gap, Publisher, Subscribed

TIMEOUT = 60


def _publish() -> None:
    with Publisher() as publisher:
        for line in sys.stdin:
            publisher.publish("drop", json.loads(line))
        publisher.flush(TIMEOUT)
        for receipt in publisher.drain():
            print(receipt.outcome, receipt.id)


def _consume(name: str, count: int, cursor: str | None = None, max_age_ms: str = "") -> None:
    max_age = int(max_age_ms) / 1000 if max_age_ms else None
    with Consumer(name, topics=["drop"], cursor=cursor, max_age=max_age) as consumer:
        while count and (message := consumer.poll(TIMEOUT)):
            match message:
                case Subscribed():
                    print("subscribed", json.dumps(message.new_consumer))
                case Gap():
                    print("gap", -1 if message.missed is None else message.missed)
                case Event():
                    print("event", message.id, message.cursor, message.payload_json)
                    count -= 1
            sys.stdout.flush()
            consumer.ack(message)
        consumer.close(TIMEOUT)


def _status(call: Callable[..., object], argument: object) -> int:
    try:
        call(argument)
    except EventsError as error:
        return error.status.value
    return 0


def _fields(state: str, channel: str) -> None:
    publisher, offline = Publisher(state), Publisher("no-agent")
    consumer = Consumer("fields", agent=state, topics="dräche", channels=[channel])
    start = consumer.poll(TIMEOUT)
    assert start
    publisher.publish("dräche", [1], channel=channel, key=("raid", 2**64 - 1), after=start.cursor)
    publisher.publish("dräche", channel="no/such")
    event = consumer.poll(TIMEOUT)
    assert isinstance(event, Event) and event.key
    pending = consumer.health().pending
    print("event", event.topic, event.channel, event.payload, *event.key, "pending", pending)
    publisher.poll(TIMEOUT)
    receipt = publisher.poll(TIMEOUT)
    assert receipt
    print(receipt.outcome, receipt.ticket, receipt.code)
    print("problem", str(publisher.health().problem).partition(":")[0])

    offline.publish("t")
    with Consumer("fields") as successor:
        assert successor.poll(TIMEOUT) and _status(successor.ack, start)
        ended = _status(consumer.poll, TIMEOUT)
    print("statuses", _status(publisher.publish, "t\0"), _status(offline.close, 0), ended)
    backend = Rules(state, channel).backend()
    print(f"backend {backend.name} ({backend.reason or ''})")


if sys.argv[1] == "publish":
    _publish()
elif sys.argv[1] == "exit":
    unclosed = Publisher()
    for queued in sys.stdin:
        unclosed.publish("drop", json.loads(queued))
elif sys.argv[1] == "consume":
    _consume(sys.argv[2], int(sys.argv[3]), *sys.argv[4:])
else:
    _fields(*sys.argv[2:])
