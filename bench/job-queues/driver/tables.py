"""Formats the results as Markdown."""

import statistics
from dataclasses import dataclass

import cases
import wording
from programs import CONCURRENCY
from results import Results
from systems import System


@dataclass(frozen=True)
class Column:
    title: str
    case: cases.Case
    figure: str
    unit: str = ""

    def values(self, results: Results, system: System) -> list[float | None]:
        return results.values(system.name, self.case.name, self.figure)


RATES = [
    Column("Enqueues, 1 caller", cases.ENQUEUE_ALONE, "per_second"),
    Column(f"Enqueues, {CONCURRENCY} callers", cases.ENQUEUE_TOGETHER, "per_second"),
    Column("Bulk enqueues", cases.ENQUEUE_BULK, "per_second"),
    Column("End to end, empty jobs", cases.END_TO_END_EMPTY, "per_second"),
    Column(f"End to end, jobs of {cases.WORK_MS} ms", cases.END_TO_END_WORKING, "per_second"),
]
TIMES_TO_START = [
    Column("Median", cases.START_EMPTY, "p50_ms", " ms"),
    Column("p99", cases.START_EMPTY, "p99_ms", " ms"),
]
CPU_TIMES = [
    Column(f"{title}: {part}", case, f"{part}_cpu_us", " µs")
    for title, case in (("Single", cases.END_TO_END_EMPTY), ("Bulk", cases.ENQUEUE_BULK))
    for part in ("server", "producer", "worker")
]


def markdown(results: Results, systems: list[System]) -> str:
    ceiling = CONCURRENCY * 1000 // cases.WORK_MS
    low_rate = 1_000_000 // cases.LOW_RATE_INTERVAL_US
    paragraphs = [
        f"Jobs per second. Higher is better, and {CONCURRENCY} handlers of {cases.WORK_MS} ms can reach {ceiling:,}.",
        medians(results, systems, RATES),
        ratios(results, systems, RATES),
        f"CPU time to enqueue and run one empty job, with single enqueues from {CONCURRENCY} callers and in bulk. Lower is better.",
        medians(results, systems, CPU_TIMES),
        f"The time from the call that enqueues an empty job to the start of its handler, at {low_rate} jobs per second. Lower is better.",
        medians(results, systems, TIMES_TO_START),
        ratios(results, systems, TIMES_TO_START),
        environment(results),
        *(f"`{name}` has no figures from this point on: {reason}." for name, reason in results.void.items()),
    ]
    return "\n\n".join(paragraph for paragraph in paragraphs if paragraph)


def medians(results: Results, systems: list[System], columns: list[Column]) -> str:
    rows = []
    for system in systems:
        rows.append([system.title, *(median_cell(results, system, column) for column in columns)])
    return table([column.title for column in columns], rows)


def median_cell(results: Results, system: System, column: Column) -> str:
    values = [value for value in column.values(results, system) if value is not None]
    return wording.rounded(statistics.median(values)) + column.unit if values else "void"


def ratios(results: Results, systems: list[System], columns: list[Column]) -> str:
    rows = []
    for system in systems:
        for peer in filter(system.is_compared_with, systems):
            cells = [ratio_cell(results, system, peer, column) for column in columns]
            if any(cells):
                rows.append([f"{system.title} / {peer.title}", *cells])
    return table([column.title for column in columns], rows) if rows else ""


def ratio_cell(results: Results, system: System, peer: System, column: Column) -> str:
    pairs = zip(column.values(results, system), column.values(results, peer), strict=True)
    return wording.ratio([own / other for own, other in pairs if own and other])


def environment(results: Results) -> str:
    servers = ", ".join(f"{server} {version}" for server, version in results.servers.items())
    clients = "; ".join(dict.fromkeys(results.clients.values()))
    return f"Rounds: {len(results.rounds)}. Machine: {results.machine}.\nServers: {servers}.\nClients: {clients}."


def table(titles: list[str], rows: list[list[str]]) -> str:
    header = ["", *titles]
    lines = ["| " + " | ".join(cells) + " |" for cells in [header, *rows]]
    lines.insert(1, "|---" * len(header) + "|")
    return "\n".join(lines)
