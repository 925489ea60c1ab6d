"""Numbers and ratios as the tables print them. Numbers are rounded as in bench/src/report/wording.rs."""

import math
import statistics

# Fewer rounds cannot show whether they agree.
MIN_ROUNDS = 3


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
    return f"{rounded(statistics.median(values))} ({rounded(min(values))} to {rounded(max(values))})"
