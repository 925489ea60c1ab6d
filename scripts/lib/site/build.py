"""Builds the site with Sphinx, and checks its links: build.py REPOSITORY WORK SITE

WORK/pages receives the input of Sphinx, and may already hold generated pages. WORK/references holds the API references that are HTML.
"""

import json
import re
import shutil
import sys
from pathlib import Path

from links import broken_links
from pages import gather
from sphinx.cmd.build import build_main

ENTRANCE = '<!doctype html><title>HQueue</title><meta http-equiv="refresh" content="0; url=docs/README.html"><a href="docs/README.html">HQueue</a>\n'


def write_articles(site: Path) -> None:
    """Saves the text of all pages as a script, from which static/excerpts.js serves the search."""
    articles = {}
    for page in sorted(site.rglob("*.html")):
        if article := re.search(r"<article .*</article>", page.read_text("utf-8"), re.DOTALL):
            articles[page.relative_to(site).as_posix()] = article[0]
    (site / "_static/articles.js").write_text(f"window.articles = {json.dumps(articles)};\n", "utf-8")


def main(repository: Path, work: Path, site: Path) -> int:
    gather(repository, work / "pages")
    options = ["--quiet", "--fail-on-warning", "--fresh-env", "--conf-dir", str(Path(__file__).parent), "--doctree-dir", str(work / "doctrees")]
    if build_main([*options, str(work / "pages"), str(site)]) != 0:
        return 1
    write_articles(site)
    (site / "index.html").write_text(ENTRANCE, "utf-8")
    # Each reference replaces the page that stands for it in the navigation.
    for reference in work.glob("references/*"):
        shutil.copytree(reference, site / "api" / reference.name, dirs_exist_ok=True)
    problems = broken_links(site)
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(*(Path(argument).resolve() for argument in sys.argv[1:])))
