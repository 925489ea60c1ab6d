"""The loads whose instructions are counted."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Shape:
    """A sweep puts one batch to every partition of every queue, and waits until all are delivered."""

    title: str
    sweeps: int
    queues: int = 1
    partitions: int = 1
    batch_size: int = 1

    @property
    def batches(self) -> int:
        return self.sweeps * self.queues * self.partitions

    @property
    def messages(self) -> int:
        return self.batches * self.batch_size


# The sweeps give each shape 1,000 to 5,000 messages, which callgrind runs in seconds.
SHAPES = {
    "lone": Shape("A lone message", sweeps=1000),
    "partitions": Shape("One each on 256 partitions", sweeps=12, partitions=256),
    "queues": Shape("One each on 128 queues", sweeps=20, queues=128),
    "batch": Shape("128 in one batch", sweeps=40, batch_size=128),
}
