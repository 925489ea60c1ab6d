"""The socket between the supervisor and one child. Each message is a line with a word, and perhaps an escaped text."""

import contextlib
import enum
import os
from collections.abc import Iterator

VARIABLE = "HQUEUE_WORKER_CHANNEL"
SPARE_VARIABLE = "HQUEUE_WORKER_SPARE"
"""Unless this is empty, the child waits for `Order.BEGIN` before it attaches."""
REPLACEMENT_VARIABLE = "HQUEUE_WORKER_REPLACEMENT"
"""Unless this is empty, an earlier child has attached, so the options of this one are no new deployment."""
CANNOT_RUN = 78
"""A child's exit status after an error that a restart is unlikely to repair. It is EX_CONFIG of sysexits.h."""
EXIT_SECONDS = 20
"""How long a child may take to exit after its last job. The SDK's own `atexit` function can need 17 s."""

_READ_BYTES = 65536


class Report(enum.Enum):
    """A change of a child's state, on which the supervisor bases its decisions."""

    LOADED = "loaded"
    """It is a spare that has imported the application, and waits."""
    READY = "ready"
    """It has attached to all of its queues, or is about to run its first job."""
    HOLDS_PORT = "holds-port"
    """The application has a port or a file lock, which a replacement may need. This precedes `READY`."""
    DUE = "due"
    """It needs a replacement, and has paused."""
    IDLE = "idle"
    """It is paused, and none of its jobs is running except for hung ones."""
    CLEARED = "cleared"
    """The jobs that were running when it last resumed have ended or are hung."""
    BLOCKED = "blocked"
    """Hung jobs fill all of its slots."""


class Note(enum.Enum):
    """A child's other messages."""

    PRINT = "print"
    """The text is for the standard output."""
    DECLARED = "declared"
    """The text is a JSON object with a digest of each schedule that it has just declared for the first time."""
    HEALTHY = "healthy"
    """It is attached and takes jobs."""
    JOBS_LEFT = "jobs-left"
    """The text is the number of jobs until `--max-jobs`."""
    HANDLES = "handles"
    """The text lists the signals that the supervisor should pass on."""
    ORIGINS = "origins"
    """The text is for `Origins.update`."""
    LEAVES = "leaves"
    """It is exiting with unfinished jobs. The text lists the processes that it has started."""


class Order(enum.Enum):
    """What the supervisor asks of a child."""

    BEGIN = "begin"
    """Stop being a spare, and attach."""
    KEEP_SCHEDULES = "keep-schedules"
    """The text is a JSON object with the digests that this command has declared last. A newer deployment may have changed the schedules since."""
    PAUSE = "pause"
    RESUME = "resume"
    RETIRE = "retire"
    """Take no more jobs, and exit when the healthy ones have ended, however long they take."""
    STOP = "stop"
    """Take no more jobs, and exit within the drain timeout."""


Word = Report | Note | Order
_WORDS: dict[str, Word] = {each.value: each for each in (*Report, *Note, *Order)}


class Channel:
    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.is_closed = False
        self.is_spare = False
        self.is_replacement = False
        self._unfinished = b""

    @staticmethod
    def inherited() -> Channel | None:
        """Returns the channel if this process is a child, and hides it from the programs that jobs start."""
        if VARIABLE not in os.environ:
            return None
        descriptor = int(os.environ.pop(VARIABLE))
        os.set_inheritable(descriptor, False)
        channel = Channel(descriptor)
        channel.is_spare = bool(os.environ.pop(SPARE_VARIABLE, ""))
        channel.is_replacement = bool(os.environ.pop(REPLACEMENT_VARIABLE, ""))
        return channel

    def send(self, word: Word, text: str = "") -> None:
        """Does nothing if the other process has ended, which `receive` notices."""
        line = f"{word.value} {text}".encode("unicode_escape") + b"\n"
        with contextlib.suppress(OSError):
            while line:
                line = line[os.write(self.descriptor, line) :]

    def receive(self) -> Iterator[tuple[Word, str]]:
        """Reads once, so call it only when the socket is readable."""
        try:
            data = os.read(self.descriptor, _READ_BYTES)
        except OSError:
            data = b""
        self.is_closed = not data
        *lines, self._unfinished = (self._unfinished + data).split(b"\n")
        for line in lines:
            word, _, text = line.decode("unicode_escape").partition(" ")
            # If the SDK is upgraded under a running command, new children may use words that their supervisor lacks.
            if word in _WORDS:
                yield _WORDS[word], text
