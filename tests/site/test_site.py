"""Builds sites from a few small pages. `scripts/site --test` runs this with the site's tools."""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

BUILD = Path(__file__).parents[2] / "scripts/lib/site/build.py"
DEADLINE_SECONDS = 170
FILES = {
    "docs/README.md": "# Contents\n\n## First group\n\n- [Zebras](zebras.md)\n- [Go](go.md)\n\n## Second group\n\n- [Design](../DESIGN.md)\n",
    "docs/zebras.md": "# Zebras\n\n<!-- not run: a remark -->\n\n## A `zebra`'s stripes\n\nThey confuse horseflies.\n",
    "docs/go.md": "# Go\n\nSee [stripes](zebras.md#a-zebras-stripes), the [IDL](../idl/a.thrift) and the [examples](../examples/).\n",
    "DESIGN.md": "# Design\n",
    "idl/a.thrift": "struct Stripe {}\n",
    "examples/first.py": "print('first')\n",
}


class SiteTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.site = self.root / "site"
        for name, text in FILES.items():
            self.append(f"repository/{name}", text)
        for command in (["init", "--quiet"], ["add", "."]):
            subprocess.run(["git", *command], cwd=self.root / "repository", check=True)

    def append(self, name: str, text: str) -> None:
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            file.write(text)

    def build(self) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, str(BUILD), "repository", "work", "site"]
        return subprocess.run(command, cwd=self.root, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False)

    def check_fails(self, *reported: str) -> None:
        built = self.build()
        self.assertEqual(built.returncode, 1, built.stderr)
        for text in reported:
            self.assertIn(text, built.stderr)

    def search(self, words: str) -> str:
        """Returns the page of results, as a browser has it after opening the file."""
        browser = os.environ.get("CHROMIUM") or "chromium-headless-shell"
        flags = ["--headless", "--disable-background-networking", "--virtual-time-budget=20000", f"--user-data-dir={self.root}/browser"]
        if os.geteuid() == 0:
            flags.append("--no-sandbox")
        command = [browser, *flags, "--dump-dom", f"{self.site.as_uri()}/search.html?q={words}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=True).stdout

    def test_sound_pages_make_a_site_that_works_without_a_server(self) -> None:
        built = self.build()
        self.assertEqual(built.returncode, 0, built.stderr)
        page = (self.site / "docs/go.html").read_text()
        navigation = re.findall(r'(?:class="caption-text"|toctree-l1[^>]*><a [^>]*)>([^<]+)', page)
        self.assertEqual(navigation[:7], ["First group", "Zebras", "Go", "Second group", "Design", "API reference", "Python API"])
        self.assertRegex(page, r'(?s)<article .*href="../api/go/index.html".*</article>')
        self.assertIn("Stripe", (self.site / "idl/a.thrift.html").read_text())
        self.assertIn('href="examples/first.py.html"', (self.site / "examples.html").read_text())
        results = self.search("horseflies")
        self.assertIn('href="docs/zebras.html"', results)
        self.assertIn("They confuse", results)
        self.assertNotIn("a remark", results)

    def test_a_missing_file_fails_the_build(self) -> None:
        self.append("repository/docs/go.md", "\n[A page](lost.md), [a source](../idl/lost.thrift) and ![an image](lost.png)\n")
        self.check_fails("lost.md", "lost.thrift", "lost.png")

    def test_a_missing_anchor_fails_the_build(self) -> None:
        self.append("repository/DESIGN.md", "\n[Another page](docs/zebras.md#spots) and [this page](#manes)\n")
        self.check_fails("spots", "manes")

    def test_a_broken_link_in_an_api_reference_fails_the_build(self) -> None:
        self.append("work/references/java/index.html", '<a href="Lost.html">A class</a> <a href="#lost">A method</a>')
        self.check_fails("Lost.html: there is no such file", "#lost: there is no such anchor")

    def test_an_image_from_another_host_fails_the_build(self) -> None:
        self.append("repository/docs/go.md", "\n![A badge](https://badges.invalid/a.svg)\n")
        self.check_fails("a.svg: it is loaded from another host")
