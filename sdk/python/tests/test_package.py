import shutil
import subprocess
import sys
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent.parent

USER = """
# pyright: strict, reportUnnecessaryTypeIgnoreComment=true
import hqueue_sdk, hqueue_sdk.aio, hqueue_sdk.tasks

tasks = hqueue_sdk.tasks.Tasks("q")

@tasks.task
def double(n: int) -> int:
    return 2 * n

@tasks.task(name="mail", attempts=3)
async def send(to: str) -> None: ...

async def enqueues() -> int:
    double.enqueue("1")  # type: ignore[arg-type]
    send.using(delay=1).enqueue(too="a")  # type: ignore[call-arg]
    tasks.queue.explain(await send.aenqueue(to="a")).state.upper()
    tasks.enqueue_many([double.job("1")])  # type: ignore[arg-type]
    await send("a")
    return double(1)

def listener(message: hqueue_sdk.Message) -> None: ...

async def unused(queue: hqueue_sdk.aio.Queue, blocking: hqueue_sdk.Queue) -> hqueue_sdk.Receipt:
    blocking.subscribe("s", listener, concurrency=1).close()
    blocking.subscribe_batch("s", listener)  # type: ignore[arg-type]
    blocking.put("t", 17)  # type: ignore[arg-type]
    blocking.subscribe_batch(name="s", listener=lambda messages: messages[0].text(), start="earliest").close(timeout=1)
    blocking.pull("s", idle="1")  # type: ignore[call-arg]
    print((await queue.subscribe(name="s", listener=listener)).state is hqueue_sdk.State.ACTIVE, (await queue.lag("s")).messages)
    async with queue.producer(retry_for=1) as producer:
        await producer.flush(timeout="1")  # type: ignore[arg-type]
        return await (await producer.send("t", b""))

with hqueue_sdk.connect("URL") as client:
    receipt: hqueue_sdk.Receipt = client.queue("q").put("t", "v", key="a")
    print(receipt.partition, hqueue_sdk.__file__)
"""


def test_a_wheel_built_from_a_git_url_works_and_is_typed(broker, tmp_path):
    def run(*command):
        return subprocess.run(command, cwd=tmp_path, check=True, stdout=subprocess.PIPE, text=True).stdout

    shutil.copytree(PACKAGE, tmp_path / "repository/sdk/python", ignore=shutil.ignore_patterns("__pycache__"))
    git = ["git", "-C", "repository", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    for arguments in (["init", "-q"], ["add", "."], ["commit", "-qm", "test"]):
        run(*git, *arguments)
    run(sys.executable, "-m", "venv", "--without-pip", "venv")
    pip, python = [sys.executable, "-m", "pip", "--disable-pip-version-check"], tmp_path / "venv/bin/python"
    run(*pip, "wheel", "--no-deps", f"git+file://{tmp_path}/repository#subdirectory=sdk/python")
    run(*pip, "--python", python, "install", "--no-compile", *tmp_path.glob("hqueue_sdk-*-py3-none-any.whl"))
    assert list(tmp_path.glob("venv/lib/*/site-packages/_hqueue_celery_plugin.py"))
    (tmp_path / "user.py").write_text(USER.replace("URL", broker.url))
    assert run(python, "user.py").startswith(f"0 {tmp_path}/venv/")
    assert run(sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "user.py").startswith("Success")
    assert run(Path(sys.prefix, "node_modules/.bin/pyright"), "--pythonpath", python, "user.py").startswith("0 errors")
