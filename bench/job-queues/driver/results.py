"""Everything that a run has measured, as its JSON file holds it."""

import json
import os
import platform
from dataclasses import asdict, dataclass, field
from pathlib import Path

from cases import Figures

Round = dict[str, dict[str, Figures]]
"""By case, and then by system."""


def describe_machine() -> str:
    return f"{len(os.sched_getaffinity(0))} cores, {platform.machine()}, {platform.system()} {platform.release()}"


@dataclass
class Results:
    machine: str = field(default_factory=describe_machine)
    servers: dict[str, str] = field(default_factory=dict)
    """Versions by server."""
    clients: dict[str, str] = field(default_factory=dict)
    """Versions by system."""
    rounds: list[Round] = field(default_factory=list)
    void: dict[str, str] = field(default_factory=dict)
    """The reason, by system. Such a system has no figures from that measurement on."""

    def values(self, system: str, case: str, figure: str) -> list[float | None]:
        """One entry for each round."""
        return [measured.get(case, {}).get(system, {}).get(figure) for measured in self.rounds]

    def write(self, path: Path) -> None:
        path.write_text(json.dumps(asdict(self), indent=1) + "\n")
