"""Prints what Griffe finds broken in the Python SDK: breaks.py RELEASED-SOURCES CURRENT-SOURCES

`griffe check` would add a branch and a worktree to the repository.
"""

import sys

import griffe


def load(sources: str) -> griffe.Object | griffe.Alias:
    return griffe.load("hqueue_sdk", search_paths=[sources], allow_inspection=False, resolve_aliases=True)


def main() -> int:
    breaks = list(griffe.find_breaking_changes(load(sys.argv[1]), load(sys.argv[2])))
    for each in breaks:
        print(each.explain(griffe.ExplanationStyle.MARKDOWN))
    return 1 if breaks else 0


if __name__ == "__main__":
    sys.exit(main())
