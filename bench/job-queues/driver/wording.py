"""Numbers and ratios as the tables print them. Numbers are rounded as in bench/src/report/wording.rs."""

import math
import statistics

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
    """Gives the median and the range of one ratio per round."""
    if len(values) < MIN_ROUNDS:
        return ""
    values = sorted(values)
    if len(values) >= MIN_ROUNDS_TO_TRIM:
        values = values[1:-1]
    return f"{rounded(statistics.median(values))} ({rounded(values[0])} to {rounded(values[-1])})"
