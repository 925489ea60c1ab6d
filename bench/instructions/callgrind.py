"""Reads a callgrind profile.

fn=(7) caller      The function of the lines below. A name is given once, and later only its number.
12 340             A position, and the instructions that the function itself ran there.
cfn=(9) callee     The function that the next `calls` line calls.
calls=5 30         The number of calls, and the position of their target.
+1 900             The instructions inside those calls, which the callees' own lines count too.
"""

import re
from collections import Counter
from collections.abc import Container
from dataclasses import dataclass, field
from pathlib import Path

FUNCTION = re.compile(r"c?fn=\((\d+)\)(?: (.*))?")
COST = re.compile(r"[-+*\d]\S* (\d+)")
# A depth of recursion, or the version of a symbol.
SUFFIX = re.compile(r"'\d+$|@.*")


@dataclass
class Profile:
    instructions: Counter[str] = field(default_factory=Counter)
    """By function, without its callees."""
    calls: Counter[tuple[str, str]] = field(default_factory=Counter)
    """By caller and callee."""

    def calls_into(self, functions: Container[str]) -> int:
        """Leaves out their calls of each other, such as those of `malloc` by `realloc`."""
        return sum(count for (caller, callee), count in self.calls.items() if callee in functions and caller not in functions)


def read(path: Path) -> Profile:
    profile = Profile()
    names: dict[str, str] = {}
    caller = ""
    callee = ""
    total = None
    lines = iter(path.read_text().splitlines())
    for line in lines:
        if cost := COST.match(line):
            profile.instructions[caller] += int(cost[1])
        elif function := FUNCTION.match(line):
            if function[2]:
                names[function[1]] = SUFFIX.sub("", function[2])
            if line.startswith("fn="):
                caller = names[function[1]]
            else:
                callee = names[function[1]]
        elif line.startswith("calls="):
            profile.calls[caller, callee] += int(line.removeprefix("calls=").split()[0])
            next(lines)
        elif line.startswith("totals:"):
            total = int(line.split()[1])
    if profile.instructions.total() != total:
        raise ValueError(f"the functions in {path} have {profile.instructions.total()} instructions, but its total is {total}")
    return profile
