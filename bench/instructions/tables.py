"""Formats the counts as Markdown."""

from callgrind import Profile
from layers import LAYERS, by_layer
from shapes import Shape

ALLOCATIONS = {"malloc", "calloc", "realloc"}
CLOCK_READS = {"clock_gettime"}


def table(header: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(cells) + " |" for cells in [header, *rows]]
    lines.insert(1, "|---" * len(header) + "|")
    return "\n".join(lines)


def totals(profiles: dict[Shape, Profile]) -> str:
    rows = []
    for shape, profile in profiles.items():
        instructions = profile.instructions.total() / shape.messages
        allocations = profile.calls_into(ALLOCATIONS) / shape.batches
        clock_reads = profile.calls_into(CLOCK_READS) / shape.batches
        rows.append([shape.title, f"{instructions:,.0f}", f"{allocations:.1f}", f"{clock_reads:.1f}"])
    return table(["", "Instructions per message", "Allocations per partition batch", "Clock reads per partition batch"], rows)


def layers(profiles: dict[Shape, Profile]) -> str:
    columns = {shape: by_layer(profile.instructions) for shape, profile in profiles.items()}
    rows = []
    for layer in LAYERS:
        cells = [f"{counts[layer] / shape.messages:,.0f}" for shape, counts in columns.items()]
        rows.append([layer, *cells])
    return table(["Instructions per message", *(shape.title for shape in columns)], rows)
