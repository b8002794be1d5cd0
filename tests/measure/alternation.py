"""Measures an old and a new binary in alternating rounds, and prints Markdown rows."""

import statistics
from collections.abc import Iterator, Sequence

# Yields the figures of one round at a time, by their names.
Rounds = Iterator[dict[str, float]]

HEADER = "| row | figure | old | new | new ÷ old |\n|---|---|---|---|---|"


def spread(values: list[float]) -> str:
    def rounded(value: float) -> str:
        return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"

    if len(values) < 2:
        return "".join(map(rounded, values))
    return f"{rounded(statistics.median(values))} ({rounded(min(values))}–{rounded(max(values))})"


def compare(row: str, old: Sequence[Rounds], new: Sequence[Rounds], rounds: int) -> None:
    """In a round, the binaries take turns on each measurement. Each is first in every other one."""
    results: dict[str, dict[str, list[float]]] = {"old": {}, "new": {}}
    for number in range(rounds):
        for old_rounds, new_rounds in zip(old, new, strict=True):
            sides = [("old", old_rounds), ("new", new_rounds)]
            for side, side_rounds in reversed(sides) if number % 2 else sides:
                for figure, value in next(side_rounds, {}).items():
                    results[side].setdefault(figure, []).append(value)

    for figure, old_values in results["old"].items():
        new_values = results["new"][figure]
        pairs = zip(old_values, new_values, strict=True)
        ratios = [after / before for before, after in pairs if before]
        cells = " | ".join(map(spread, [old_values, new_values, ratios]))
        print(f"| {row} | {figure} | {cells} |", flush=True)
