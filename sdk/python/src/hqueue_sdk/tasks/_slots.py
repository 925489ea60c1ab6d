"""The slots of a worker over all of its subscriptions, as a supervised process needs to see them."""

from .._blocking import Subscriber
from .._health import State
from .._push import Push


class Slots:
    """Any thread can read `subscribers`. Everything else belongs to the I/O thread."""

    def __init__(self) -> None:
        self.is_paused = False
        self.subscription_count = 0
        self._opened: dict[int, Subscriber] = {}

    @property
    def subscribers(self) -> list[Subscriber]:
        """The latest subscriber of each subscription, including one that is still attaching."""
        return list(self._opened.values())

    def add(self, subscription: object, subscriber: Subscriber) -> None:
        self._opened[id(subscription)] = subscriber
        subscriber._dispatcher.set_paused(self.is_paused, ())

    def set_paused(self, is_paused: bool) -> None:
        self.is_paused = is_paused
        for each in self.subscribers:
            each._dispatcher.set_paused(is_paused, each._streams.open)

    def has_jobs(self) -> bool:
        return any(each._dispatcher.unfinished for each in self.subscribers)

    def healthy_jobs(self) -> set[Push]:
        """Returns the unfinished jobs that are not hung."""
        dispatchers = [each._dispatcher for each in self.subscribers]
        return {push for each in dispatchers for push in each.unfinished if push not in each.member.hung}

    def are_all_hung(self) -> bool:
        return all(each._is_blocked() for each in self.subscribers)

    def are_attached(self) -> bool:
        """Returns whether every subscription can get jobs from at least one broker."""
        running = [each for each in self.subscribers if each.state in (State.ACTIVE, State.CONNECTING)]
        return sum(bool(each._streams.open) for each in running) == self.subscription_count
