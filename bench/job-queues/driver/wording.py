"""Numbers and ratios as docs/benchmarks.md prints them. The rules are those of bench/src/report/wording.rs."""

import math
import statistics

# A ratio is printed if its rounds are within this factor of each other.
MAX_SPREAD = 1.5
# The same for a range that includes 1, which can only mean that two systems are level.
MAX_SPREAD_WHEN_LEVEL = 1.25
# Fewer rounds cannot show whether they agree.
MIN_ROUNDS = 3
# From this many rounds on, three are left without the lowest and the highest.
MIN_ROUNDS_TO_TRIM = 5


def rounded(value: float) -> str:
    """Keeps two significant digits, and separates thousands."""
    if value == 0:
        return "0"
    value = float(f"{value:.2g}")
    decimals = max(0, 1 - math.floor(math.log10(abs(value))))
    return f"{value:,.{decimals}f}"


def ratio(values: list[float]) -> str:
    """Describes one ratio per round."""
    if len(values) < MIN_ROUNDS:
        return ""
    values = sorted(values)
    if len(values) >= MIN_ROUNDS_TO_TRIM:
        values = values[1:-1]
    least = values[0]
    most = values[-1]
    max_spread = MAX_SPREAD_WHEN_LEVEL if least <= 1 <= most else MAX_SPREAD
    if most <= least * max_spread:
        return f"{rounded(statistics.median(values))} ({rounded(least)} to {rounded(most)})"
    if least > 1:
        return "higher; the rounds disagree by how much"
    if most < 1:
        return "lower; the rounds disagree by how much"
    return "the rounds disagree"
