"""Gathers the input of Sphinx: docs/README.md, and everything in the repository that its links lead to, directly or not.

The copies keep their paths, so no link has to be rewritten. A source file or folder `x` becomes the page `x.md`, which is what Sphinx
looks for when a link's target does not exist. A target that is missing from the repository is left for Sphinx to report.
"""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from markdown_it import MarkdownIt
from pygments.lexers import find_lexer_class_for_filename

CONTENTS = "docs/README.md"
# These are data or images, so a link downloads them.
DOWNLOADS = {".json", ".png", ".svg"}


class Reference(NamedTuple):
    language: str
    manual: str
    entrance: str


REFERENCES = [
    Reference("Python", "docs/python.md", "api/python/index.md"),
    Reference("TypeScript", "docs/typescript.md", "api/typescript/index.md"),
    Reference("Go", "docs/go.md", "api/go/index.md"),
    Reference("Java", "docs/java.md", "api/java/index.md"),
    Reference("Rust", "docs/rust.md", "api/rust/hqueue/index.md"),
]


def links(markdown: str) -> Iterator[tuple[str, str]]:
    """Yields the text and the path of each link or image that leads to another local file."""
    for block in MarkdownIt().enable("table").parse(markdown):
        tokens = block.children or []
        for at, token in enumerate(tokens):
            url = urlsplit(str(token.attrs.get("href") or token.attrs.get("src") or ""))
            if url.path and not url.scheme and not url.netloc:
                rest = tokens[at:]
                end = next((index for index, later in enumerate(rest) if later.type == "link_close"), 1)
                yield "".join(part.content for part in rest[:end]), unquote(url.path)


def menu(caption: str, entries: list[tuple[str, str]]) -> str:
    lines = "".join(f"{title} <{path}>\n" for title, path in entries)
    return f"\n```{{toctree}}\n:hidden:\n:caption: {caption}\n\n{lines}```\n"


def navigation(contents: str) -> str:
    """Each heading of the contents is a group, and the links to pages in the list below it are its entries."""
    menus = []
    for section in contents.split("\n#"):
        heading, *lines = section.splitlines()
        items = "\n".join(line for line in lines if line.startswith("- "))
        entries = [(text[0].upper() + text[1:], path) for text, path in links(items)]
        if entries:
            menus.append(menu(heading.strip("# "), entries))
    menus.append(menu("API reference", [(f"{reference.language} API", f"/{reference.entrance}") for reference in REFERENCES]))
    return "".join(menus)


def manual_page(name: str, text: str) -> str:
    if name == CONTENTS:
        return text + navigation(text)
    for reference in REFERENCES:
        if name == reference.manual:
            title, _, body = text.partition("\n")
            return f"{title}\n\nThe [{reference.language} API reference](../{reference.entrance}) lists every type and function.\n{body}"
    return text


def source_page(name: str, text: str) -> str:
    lexer = find_lexer_class_for_filename(name)
    language = lexer.aliases[0] if lexer else "text"
    fence = "~" * 10
    return f"---\nnosearch: true\n---\n# `{name}`\n\n{fence}{language}\n{text}\n{fence}\n"


def folder_page(name: str, folder: Path) -> str:
    # Git leaves out what builds have put there.
    files = subprocess.check_output(["git", "ls-files", "-z"], cwd=folder, text=True).split("\0")[:-1]
    items = "".join(f"- [`{file}`](<{folder.name}/{file}>)\n" for file in files)
    return f"---\nnosearch: true\n---\n# `{name}/`\n\n{items}"


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    # It fails if a folder has the name of a page.
    with path.open("x", encoding="utf-8") as file:
        file.write(text)


def gather(repository: Path, pages: Path) -> None:
    waiting = {repository / CONTENTS}
    seen: set[Path] = set()
    while waiting:
        path = waiting.pop()
        if path in seen or not path.exists() or repository not in path.parents:
            continue
        seen.add(path)
        name = path.relative_to(repository).as_posix()
        text = ""
        if path.is_dir():
            text = folder_page(name, path)
            write(pages / f"{name}.md", text)
        elif path.suffix == ".md":
            text = path.read_text("utf-8")
            write(pages / name, manual_page(name, text))
        elif path.suffix in DOWNLOADS:
            (pages / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, pages / name)
        else:
            write(pages / f"{name}.md", source_page(name, path.read_text("utf-8")))
        waiting.update((path.parent / target).resolve() for _, target in links(text))
    for reference in REFERENCES:
        if not (pages / reference.entrance).exists():
            advice = "This build does not include it. Run `scripts/site` without arguments."
            write(pages / reference.entrance, f"---\nnosearch: true\n---\n# {reference.language} API\n\n{advice}\n")
