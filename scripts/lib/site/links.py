"""Checks the built site, including the API references, which Sphinx does not see."""

import re
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

# rustdoc copies this link from the traits of `tracing`, which every type implements, and cannot resolve it.
FOREIGN_LINKS = {"dispatcher#setting-the-default-subscriber"}


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors = {""}
        self.links: set[tuple[str, str]] = set()
        self.feed(path.read_text("utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(unquote(value))
            elif value and name in ("href", "src"):
                self.links.add((tag, value))


def problem_of(tag: str, link: str, origin: Path, site: Path, pages: dict[Path, Page]) -> str | None:
    url = urlsplit(link)
    if url.scheme or url.netloc:
        return None if tag == "a" or url.scheme == "data" else "it is loaded from another host"
    target = (origin.parent / unquote(url.path)).resolve() if url.path else origin
    if not target.is_file() or site not in target.parents:
        return "there is no such file"
    # In rustdoc's source pages, #10-20 is a range of lines.
    anchor = re.sub(r"^(\d+)-\d+$", r"\1", unquote(url.fragment))
    if target in pages and anchor not in pages[target].anchors:
        return "there is no such anchor"
    return None


def broken_links(site: Path) -> list[str]:
    pages = {path: Page(path) for path in sorted(site.rglob("*.html"))}
    return [
        f"{path.relative_to(site)}: {link}: {problem}"
        for path, page in pages.items()
        for tag, link in sorted(page.links)
        if link not in FOREIGN_LINKS and (problem := problem_of(tag, link, path, site, pages))
    ]
