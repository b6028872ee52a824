"""A busy service that checks its agent's metrics with Prometheus' own parsers."""

import math
import os
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterable

from cairn_game import Rules
from prometheus_client import parser
from prometheus_client.metrics_core import Metric
from prometheus_client.openmetrics import parser as openmetrics

HISTOGRAM = "cairn_game_request_duration_seconds"
PARSERS: dict[str, Callable[[str], Iterable[Metric]]] = {
    "text/plain": parser.text_string_to_metric_families,
    "application/openmetrics-text": openmetrics.text_string_to_metric_families,
}
REQUESTS_MIN = 20
WORK_SECONDS = 0.05

rules = Rules(sys.argv[1], "my_game/prod")
rules.serve_requests()
measured: list[float] = []


def serve() -> None:
    """Serve requests, and measure each."""
    while True:
        start = time.monotonic()
        with rules.request():
            time.sleep(WORK_SECONDS)
        measured.append(time.monotonic() - start)


def scrape(media: str) -> tuple[dict[float, float], float]:
    """Parse a whole scrape, and return the histogram's buckets and count."""
    request = urllib.request.Request(f"http://{sys.argv[2]}/metrics", headers={"Accept": media})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        assert response.headers.get_content_type() == media
        families = list(PARSERS[media](response.read().decode()))
    samples = [one for family in families if family.name == HISTOGRAM for one in family.samples]
    for one in samples:
        assert one.labels["program"] == os.environ["CAIRN_PROGRAM"], (media, one)
    buckets = {float(one.labels["le"]): one.value for one in samples if "le" in one.labels}
    return buckets, sum(one.value for one in samples if one.name.endswith("_count"))


def median(buckets: dict[float, float]) -> float:
    """Interpolate as `histogram_quantile` does."""
    rank, lower, below = buckets[math.inf] / 2, 0.0, 0.0
    for upper, count in sorted(buckets.items()):
        if count >= rank:
            return lower + (upper - lower) * (rank - below) / (count - below)
        lower, below = upper, count
    return math.nan


threading.Thread(target=serve, daemon=True).start()
for media in PARSERS:
    buckets, count = scrape(media)
    while count < REQUESTS_MIN:
        time.sleep(0.1)
        buckets, count = scrape(media)
    assert buckets.get(math.inf) == count, (media, buckets, count)
    # Each bucket is twice as wide as the one before.
    assert WORK_SECONDS / 2 <= median(buckets) <= 2 * max(measured), (media, buckets, measured)
print("checked", flush=True)
