"""Prints the licences and notices of the third-party code in the binary: notices.py TRIPLE

It reads this source tree and the Rust toolchain on the path, and compiles nothing. The Containerfile runs it without any Python packages.
"""

import html
import json
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
SUPPLIED = Path("packaging/licenses")
LICENSE_NAME = re.compile(r"(un)?licen[cs]e|copying", re.IGNORECASE)
NOTICE_NAME = re.compile(r"notice|copyright|authors|patents", re.IGNORECASE)
RULE = "=" * 80


class MissingText(Exception):
    pass


@dataclass(frozen=True)
class Notice:
    subject: str
    text: str


def run(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, encoding="utf-8")


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace")


def crate_notices(name: str, version: str, terms: str, directory: Path) -> Iterator[Notice]:
    """Subdirectories hold the licences of bundled code, such as the C library of zstd."""
    subject = f"{name} {version} ({terms})"
    has_license = False
    for file in sorted(directory.rglob("*")):
        path = file.relative_to(directory)
        is_notice = any(LICENSE_NAME.match(part) for part in path.parts) or NOTICE_NAME.match(file.name)
        if is_notice and file.is_file() and file.suffix != ".rs" and (text := read(file)).strip():
            has_license |= bool(LICENSE_NAME.match(path.parts[0]))
            yield Notice(f"{subject}: {path}", text)
    if not has_license:
        supplied = SUPPLIED / f"{name}-{version}.txt"
        if not (ROOT / supplied).exists():
            raise MissingText(f"the crate {subject} has no licence text in {directory}; add it as {supplied}")
        yield Notice(subject, read(ROOT / supplied))


def linked_crates(triple: str) -> Iterator[Notice]:
    # `cargo metadata` merges the features of the whole workspace, so only `cargo tree` knows what the binary links.
    selection = ["--package", "hqueue-cli", "--target", triple, "--edges", "normal,no-proc-macro"]
    tree = run("cargo", "tree", "--quiet", "--locked", "--prefix", "none", *selection)
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
    metadata = json.loads(run("cargo", "metadata", "--quiet", "--locked", "--format-version", "1", "--filter-platform", triple))
    crates = {(crate["name"], crate["version"]): crate for crate in metadata["packages"]}
    for name, version in sorted(linked):
        crate = crates[name, version]
        if crate["id"] not in metadata["workspace_members"]:
            yield from crate_notices(name, version, crate["license"] or "custom terms", Path(crate["manifest_path"]).parent)


def standard_library(documents: Path) -> Iterator[Notice]:
    page = documents / "COPYRIGHT-library.html"
    section = re.search(r'<h2 id="longer-version">.*?</h2>(.*?)<h2 id="out-of-tree', read(page), re.DOTALL)
    if not section:
        raise MissingText(f"cannot find the copyright of Rust's standard library in {page}")
    lines = html.unescape(re.sub(r"<[^>]+>", "", section[1])).splitlines()
    text = "\n".join(line.strip() for line in lines if line.strip())
    yield Notice("Rust standard library", text)
    for file in sorted((documents / "licenses").iterdir()):
        if file.stem in text:
            yield Notice(f"Rust standard library: {file.name}", read(file))


def standard_library_crates(documents: Path) -> Iterator[Notice]:
    """The library's own page omits the crates that print backtraces, so this looks up each installed crate on the compiler's page."""
    libraries = Path(run("rustc", "--print", "target-libdir").strip())
    installed = {file.name.removeprefix("lib").split("-")[0] for file in libraries.glob("*.rlib")}
    page = documents / "COPYRIGHT.html"
    notices = []
    for section in read(page).split("<h3>"):
        heading = re.match(r"\W*([\w-]+?)-\d+\.", section)
        if heading and heading[1].replace("-", "_") in installed:
            for name, text in re.findall(r"<summary><code>(.*?)</code></summary>\s*<pre>(.*?)</pre>", section, re.DOTALL):
                notices.append(Notice(f"{heading[1]}, in the Rust standard library: {name}", html.unescape(text)))
    if not notices:
        raise MissingText(f"cannot find the crates of Rust's standard library in {page}")
    yield from notices


def toolchain() -> Iterator[Notice]:
    documents = Path(run("rustc", "--print", "sysroot").strip()) / "share/doc/rust"
    if not (documents / "COPYRIGHT-library.html").exists():
        raise MissingText(f"{documents} lacks the licences of Rust's standard library; use a toolchain from rustup or conda-forge")
    yield from standard_library(documents)
    yield from standard_library_crates(documents)
    for name in ("Apache-2.0.txt", "LLVM-exception.txt", "NCSA.txt"):
        yield Notice(f"LLVM's compiler-rt and libunwind: {name}", read(documents / "licenses" / name))
    yield Notice("Zig's runtime routines, if Zig linked the binary", read(ROOT / SUPPLIED / "zig.txt"))


def console() -> Iterator[Notice]:
    """console/bundle.mjs puts the licences at the top of the committed bundle, so this needs no npm."""
    banners = dict(re.findall(r"^/\*! (\S+)\n(.*?)^\*/", read(ROOT / "console/dist/app.js"), re.DOTALL | re.MULTILINE))
    for path, package in json.loads(read(ROOT / "console/package-lock.json"))["packages"].items():
        name = path.rpartition("node_modules/")[2]
        if not name or package.get("dev"):
            continue
        if name not in banners:
            raise MissingText(f"the console's package {name} has no licence text in console/dist/app.js; see console/bundle.mjs")
        yield Notice(f"{name} {package['version']}, in the console", banners[name])


def render(triple: str, notices: Iterable[Notice]) -> str:
    """Texts that differ only in whitespace appear once."""
    groups: dict[str, list[Notice]] = {}
    for notice in notices:
        groups.setdefault(" ".join(notice.text.split()), []).append(notice)
    lines = [
        f"Third-party software in HQueue for {triple}",
        "",
        "Each text follows the list of the components that it comes from. Where a component",
        "offers a choice of licences, all of its texts are reproduced.",
    ]
    for group in groups.values():
        subjects = sorted({notice.subject for notice in group})
        lines += ["", RULE, *subjects, RULE, "", group[0].text.lstrip("\n").rstrip()]
    return "\n".join(lines) + "\n"


def main(triple: str) -> None:
    try:
        notices = [*linked_crates(triple), *console(), *toolchain()]
    except (MissingText, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"cannot collect the licence notices: {error}")
    sys.stdout.buffer.write(render(triple, notices).encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
