"""Prints filters for the Rust tests that grow with HQUEUE_TEST_SCALE: seeded.py SOURCE_DIRECTORY...

Each directory is the root of one test program. A test counts if it reads the variable, or names a function, macro or constant
that leads to it. Names are not resolved, so a namesake selects too much rather than too little.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

# An item lasts until the next line that is indented no further, other than a part of its signature. rustfmt ensures that.
ITEM = re.compile(
    r"^(?=( *)(pub(?:\(.*?\))? )?(?:const |async )*(fn|macro_rules!|const|static) (\w+)(.*(?:\n(?:\1(?:[ ){]|where).*)?$)*))", re.MULTILINE
)
TEST = re.compile(r"#\[(?:\w+::)?test\b.*?\bfn \$?(\w+)", re.DOTALL)
IMPORT = re.compile(r"^ *(?:pub\S* )?(?:use [^;]*|mod \w+);", re.MULTILINE)
# Nearly every test of the log calls this function, in which only a deadline grows.
DEADLINE_ONLY = (Path("storage/tests/log/support/mod.rs"), "run")


def module_of(file: Path) -> Path:
    return file.parent if file.stem in ("mod", "lib", "main") else file.with_suffix("")


def filters(root: Path) -> Iterator[str]:
    sources = {file: re.sub(r"(?m)^ *//.*", "", file.read_text()) for file in root.rglob("*.rs")}
    # Each name comes with the module in which it is visible.
    names = [("HQUEUE_TEST_SCALE", root)]
    for name, scope in names:
        mention = re.compile(rf"\b{name}\b")
        for file, source in sources.items():
            if name in source and module_of(file).is_relative_to(scope) and mention.search(source):
                found = set(users(mention, source, file, root))
                names.extend(found.difference(names))
                yield from {user for user, _ in found}.intersection(TEST.findall(source))
                # A macro may generate tests of any name here, so the whole module runs.
                if mention.search(outside_items(source)):
                    yield "".join(f"{part}::" for part in module_of(file).relative_to(root).parts)


def outside_items(source: str) -> str:
    for *_, name, body in ITEM.findall(source):
        source = source.replace(name + body, "", 1)
    return IMPORT.sub("", source)


def users(mention: re.Pattern[str], source: str, file: Path, root: Path) -> Iterator[tuple[str, Path]]:
    module = module_of(file)
    for alias in re.findall(rf"{mention.pattern} as (\w+)", "".join(IMPORT.findall(source))):
        yield alias, root
    for indent, visibility, kind, name, body in ITEM.findall(source):
        if mention.search(body) and (file, name) != DEADLINE_ONLY:
            # Macros and the methods of traits are visible elsewhere without saying so.
            may_escape = kind == "macro_rules!" or (indent and not visibility)
            yield name, root if may_escape else {"": module, "pub(super) ": module.parent}.get(visibility, root)


if __name__ == "__main__":
    print("\n".join(sorted({name for root in sys.argv[1:] for name in filters(Path(root))})))
