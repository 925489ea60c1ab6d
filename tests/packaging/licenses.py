"""What the licence files of a package have to contain."""

from collections.abc import Callable

from containers import ROOT

LICENSE = (ROOT / "LICENSE").read_text()
# A line from each source of notices.
EXCERPTS = {
    "a crate": "Tokio Contributors",
    "a crate's NOTICE": "Apache Thrift\nCopyright",
    "a bundled C library": "For Zstandard software",
    "a crate without a licence file": "Leon Davis",
    "the standard library": "Copyrights in the Rust Standard Library",
    "a crate of the standard library": "miniz_oxide, in the Rust standard library",
    "the console": "Leon Sorokin",
}


def assert_licenses_of_the_binary(read: Callable[[str], str]) -> None:
    assert read("LICENSE") == LICENSE
    assert "Apache HBase" in read("NOTICE")
    notices = read("THIRD-PARTY-NOTICES")
    missing = [source for source, excerpt in EXCERPTS.items() if excerpt not in notices]
    assert not missing, f"no notice of {missing}"
