"""The optional parts of the protocol, and the marks that tie a test to them."""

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
        "old-brokers",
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


def without(*parts: str) -> pytest.MarkDecorator:
    """Marks a test that applies only to an SDK that omits all of these parts."""
    return pytest.mark.without(*_checked({*parts}))


@functools.cache
def omitted_by(language: str) -> frozenset[str]:
    path = HERE / language / "omits"
    lines = path.read_text().splitlines() if path.exists() else []
    return _checked({part for line in lines if (part := line.partition("#")[0].strip())})


def select(items: list[pytest.Item]) -> None:
    """Applies the marks to the collected tests."""

    def marked(item: pytest.Item, name: str) -> set[str]:
        return {part for mark in item.iter_markers(name) for part in mark.args}

    for item in list(items):
        if "language" not in item.fixturenames:
            continue
        language = item.callspec.params["language"]
        omitted = omitted_by(language)
        if not marked(item, "without") <= omitted:
            items.remove(item)
        elif missing := marked(item, "needs") & omitted:
            item.add_marker(pytest.mark.skip(f"the SDK omits {', '.join(sorted(missing))}"))
