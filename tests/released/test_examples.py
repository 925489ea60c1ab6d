"""The release's documented examples run on this tree.

Each test copies this tree, puts the release's manual into the copy, and runs the tests that follow the manual there. Those of the SDKs
know each example's place and output, so they come from the release too.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from release import RELEASE, ROOT, TARGET, SuiteFailed, run_suite, uses_maven
from rustc import compile_tests

# The tests that must fail, each with the words of CHANGELOG.md that name the break, as in
#   "test_shell[docs/repair.md]": "show JOB_ID in place of PARTITION and ID",
BREAKS: dict[str, str] = {}

# commands.md only shows the forms of commands, hbase.md needs HBase, and the others have tests of their own below.
NOT_FOR_THE_SHELL = {"commands.md", "hbase.md", "go.md", "outbox.md", "postgres.md"}
SHELL_PAGES = [
    str(page.relative_to(RELEASE))
    for page in [RELEASE / "README.md", *sorted(RELEASE.glob("docs/*.md"))]
    if page.name not in NOT_FOR_THE_SHELL and re.search(r"^ *```(sh|hqueue)$", page.read_text(), re.MULTILINE)
]


@pytest.fixture(autouse=True)
def expect_a_named_break(request: pytest.FixtureRequest) -> None:
    if words := BREAKS.get(request.node.name):
        assert words in " ".join((ROOT / "CHANGELOG.md").read_text().split()), "CHANGELOG.md does not name this break"
        request.applymarker(pytest.mark.xfail(reason=words, raises=SuiteFailed, strict=True))


def copy_tree(tree: Path, without: str | None = None, taking: tuple[str, ...] = ()) -> Path:
    """Copies this tree except the files that match `without`. The manual and the paths in `taking` come from the release."""
    excluded = [f":!{pattern}" for pattern in ("docs", without) if pattern]
    listing = subprocess.check_output(["git", "ls-files", "--cached", "--others", "--exclude-standard", *excluded], cwd=ROOT, text=True)
    # A file can be deleted and still be tracked.
    copies = [(ROOT, name) for name in listing.splitlines() if (ROOT / name).exists()]
    for source, name in copies + [(RELEASE, name) for name in ("docs", "README.md", *taking)]:
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        copy = shutil.copytree if (source / name).is_dir() else shutil.copy
        copy(source / name, tree / name)
    return tree


def run_in(tree: Path, *command: str | Path, **variables: str) -> str:
    """The copies have a build directory of their own, so that they replace nothing of this tree's."""
    return run_suite(list(command), tree, CARGO_TARGET_DIR=TARGET / "released/examples", **variables)


def run_rust_tests(tree: Path, program: Path, selection: str, **variables: str) -> None:
    assert " 0 passed" not in run_in(tree, program, selection, **variables), f"there is no test {selection}"


@pytest.fixture(scope="module")
def shell_runner(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    tree = copy_tree(tmp_path_factory.mktemp("shell"))
    return tree, compile_tests("hqueue-tests", tree / "tests", "docs/main.rs")


@pytest.mark.xdist_group("shell")
@pytest.mark.parametrize("page", SHELL_PAGES)
def test_shell(shell_runner: tuple[Path, Path], page: str) -> None:
    run_rust_tests(*shell_runner, "commands::every_command_of_the_documents", HQUEUE_TEST_PAGE=page)


@pytest.fixture(scope="module")
def postgres_runner(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    tree = copy_tree(tmp_path_factory.mktemp("postgres"))
    return tree, compile_tests("hqueue-tests", tree / "tests", "postgres/main.rs")


@pytest.mark.xdist_group("postgres")
@pytest.mark.parametrize("selection", ["manual::", "outbox::guide::"], ids=["docs/postgres.md", "docs/outbox.md"])
def test_postgres(postgres_runner: tuple[Path, Path], selection: str) -> None:
    run_rust_tests(*postgres_runner, selection)


PYTHON_TESTS = {
    "README.md": "test_docs.py::test_the_readme",
    "first-job": "test_docs.py::test_a_worker_runs_the_first_job",
    "testing": "test_docs.py::test_the_tests_of_the_first_job",
    "programs": "test_docs.py::test_the_manual",
    "web-servers": "test_servers.py::test_a_server_survives_a_broker_restart_and_sigterm",
    "tracing": "test_tasks_scope.py::test_the_manuals_recipe_continues_a_trace",
    "django": "test_django.py::test_the_manual",
    "celery": "celery_transport/test_celery_docs.py",
}


@pytest.mark.parametrize("examples", PYTHON_TESTS)
def test_python(tmp_path: Path, examples: str) -> None:
    copy_tree(tmp_path, without="sdk/python/tests", taking=("sdk/python/tests",))
    run_in(tmp_path, sys.executable, "-m", "pytest", f"sdk/python/tests/{PYTHON_TESTS[examples]}")


@uses_maven
@pytest.mark.parametrize("name", ["ManualTest", "SpringBootTest"])
def test_java(tmp_path: Path, name: str) -> None:
    package = "sdk/java/src/test/java/com/etao/hadoop/hbase/queue"
    taking = (f"{package}/{name}.java", f"{package}/Fixtures.java", "sdk/java/src/test/resources", "sdk/java/src/test/spring")
    copy_tree(tmp_path, without="sdk/java/src/test", taking=taking)
    run_in(tmp_path, "sdk/java/test", f"-Dtest={name}")


def test_go(tmp_path: Path) -> None:
    copy_tree(tmp_path, without="sdk/go/*_test.go", taking=("sdk/go/manual_test.go",))
    # The examples are built with the race detector, so this compiles the standard library only once.
    run_in(tmp_path, "go", "test", "-C", "sdk/go", "-race", "-buildvcs=false", "-count=1", ".")


def test_typescript(tmp_path: Path) -> None:
    files = ("package.test.ts", "frameworks.test.ts", "manual.ts", "postgres.ts", "support.ts")
    copy_tree(tmp_path, without="sdk/typescript/tests/*.test.ts", taking=tuple(f"sdk/typescript/tests/{file}" for file in files))
    # That test lists all exports, and is not about an example.
    run_in(tmp_path, "sdk/typescript/test", NODE_OPTIONS="--test-skip-pattern=import.and.require")


def test_rust(tmp_path: Path) -> None:
    manual = "subscriber/tests/sdk/manual"
    copy_tree(tmp_path, without=manual, taking=(manual,))
    (tmp_path / "subscriber/tests/sdk/main.rs").write_text("mod manual;\nmod support;\n")
    run_rust_tests(tmp_path, compile_tests("hqueue", tmp_path / "subscriber", "tests/sdk/main.rs"), "manual::")
