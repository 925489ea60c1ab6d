"""Records how each step has ended in each tier, under a hash of the working tree and the HQUEUE_ variables."""

import hashlib
import os
import subprocess
from pathlib import Path

from processes import say


def git(*arguments: str) -> bytes:
    """The output is empty outside a repository, and without Git."""
    try:
        return subprocess.run(["git", *arguments], capture_output=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        return b""


def tree_hash() -> str | None:
    """Covers every file that Git does not ignore. Staging or committing a change does not affect it."""
    names = git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split(b"\0")[:-1]
    digest = hashlib.sha256()
    for name in sorted(set(names)):
        path = Path(os.fsdecode(name))
        try:
            content = os.readlink(name) if path.is_symlink() else path.read_bytes()
            digest.update(b"%s\0%o %d\0%s" % (name, path.lstat().st_mode, len(content), content))
        except (FileNotFoundError, IsADirectoryError, NotADirectoryError):
            continue
        except PermissionError:
            return None
    return digest.hexdigest() if names else None


class Results:
    def __init__(self) -> None:
        self.tree = tree_hash()
        self.commit = git("rev-parse", "HEAD").decode().strip()
        settings = sorted(item for item in os.environ.items() if item[0].startswith("HQUEUE_"))
        key = hashlib.sha256(repr((self.tree, settings)).encode()).hexdigest()
        self.directory = Path(os.environ.get("CARGO_TARGET_DIR", "target"), "test-results", key)

    def file(self, step: str, tier: str) -> Path:
        # This step builds the last commit instead of the working tree.
        return self.directory / (f"{step}-{self.commit}" if step == "packages" else f"{step}-{tier}")

    def has_passed(self, step: str, tier: str) -> bool:
        file = self.file(step, tier)
        return file.is_file() and file.read_text() == "passed"

    def record(self, step: str, tier: str, outcome: str) -> None:
        if self.tree and self.tree != tree_hash():
            say("== the tree has changed during this run, so no further results are recorded")
            self.tree = None
        if self.tree:
            try:
                self.directory.mkdir(parents=True, exist_ok=True)
                self.file(step, tier).write_text(outcome)
            except OSError as error:
                say(f"== the result of {step} is not recorded: {error}")
