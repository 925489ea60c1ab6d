"""The optional parts of the protocol, and the mark that ties a test to them."""

import functools

import pytest
from support import HERE

PARTS = frozenset(
    {
        "batch-listeners",
        "channels",
        "direct-puts",
        "exit-flush",
        "flush-per-caller",
        "listening",
        "pulling",
        "reordered-replies",
        "shared-limit",
    }
)


def _checked(parts: set[str]) -> frozenset[str]:
    if unknown := parts - PARTS:
        raise pytest.UsageError(f"there is no optional part named {', '.join(sorted(unknown))}")
    return frozenset(parts)


def needs(*parts: str) -> pytest.MarkDecorator:
    """Skips a test for an SDK that omits any of these parts."""
    return pytest.mark.needs(*_checked({*parts}))


@functools.cache
def omitted_by(language: str) -> frozenset[str]:
    path = HERE / language / "omits"
    lines = path.read_text().splitlines() if path.exists() else []
    return _checked({part for line in lines if (part := line.partition("#")[0].strip())})


def select(items: list[pytest.Item]) -> None:
    """Skips the collected tests that need a part that their SDK omits."""
    for item in items:
        if "language" not in item.fixturenames:
            continue
        needed = {part for mark in item.iter_markers("needs") for part in mark.args}
        if missing := needed & omitted_by(item.callspec.params["language"]):
            item.add_marker(pytest.mark.skip(f"the SDK omits {', '.join(sorted(missing))}"))
