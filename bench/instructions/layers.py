"""Assigns functions to layers by their names."""

import re
from collections import Counter

OTHER = "Other"
# The first pattern that matches decides. HQueue's modules come before Tokio, so that a generic function such as
# `drop_in_place<tokio::sync::Mutex<hqueue_storage::Log>>` counts for the layer whose type it handles.
PATTERNS = {
    "Allocator": re.compile(
        r"^(__libc_|_int_|_mid_|sys|posix_)?(malloc|calloc|realloc|free|memalign)|^(tcache_|unlink_chunk|alloc_perturb)"
        r"|__r(ust|dl)_(alloc|dealloc|realloc|no_alloc_shim)"
    ),
    "Memory copies": re.compile(r"^_*mem(cpy|move|set)"),
    "Broker puts": re.compile(r"hqueue_broker::(api|gateway|catalog|peer)::(?!members|consume)"),
    "Broker delivery": re.compile(r"hqueue_delivery::|hqueue_broker::(subscription|partition|api::members|api::consume)::"),
    "Storage": re.compile(r"hqueue_storage::|crc32c::"),
    "Protocol": re.compile(r"hqueue_protocol::|thrift::"),
    "Tokio": re.compile(r"\b(tokio|tokio_util|mio)::"),
}
LAYERS = [*PATTERNS, OTHER]


def layer_of(function: str) -> str:
    return next((layer for layer, pattern in PATTERNS.items() if pattern.search(function)), OTHER)


def by_layer(instructions: Counter[str]) -> Counter[str]:
    layers: Counter[str] = Counter()
    for function, count in instructions.items():
        layers[layer_of(function)] += count
    return layers
