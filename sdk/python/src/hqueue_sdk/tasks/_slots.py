"""The slots of a worker over all of its subscriptions, as a supervised process needs to see them."""

from .._blocking import Subscriber
from .._health import State
from .._push import Push


class Slots:
    """Any thread can read `subscribers` and `attachment_count`. Everything else belongs to the I/O thread."""

    def __init__(self) -> None:
        self.is_paused = False
        self.subscription_count = 0
        self._opened: dict[object, Subscriber] = {}

    @property
    def subscribers(self) -> list[Subscriber]:
        """The latest subscriber of each subscription, including one that is still attaching."""
        return list(self._opened.values())

    @property
    def attachment_count(self) -> int:
        """How many subscribers the worker needs: one for each subscription, and one for each of their tasks that has slots."""
        return self.subscription_count + sum(len(each._registration.separate_tasks()) for each in self.subscribers)

    def add(self, subscription: object, subscriber: Subscriber) -> None:
        self._opened[subscription] = subscriber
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
        """Leaves out a subscriber that gets no jobs because all of its tasks have slots of their own."""
        return all(each._is_blocked() for each in self.subscribers if not _has_only_separate_tasks(each))

    def are_attached(self) -> bool:
        """Returns whether every subscription can get jobs from at least one broker."""
        running = [each for each in self.subscribers if each.state in (State.ACTIVE, State.CONNECTING)]
        return sum(bool(each._streams.open) for each in running) == self.attachment_count


def _has_only_separate_tasks(subscriber: Subscriber) -> bool:
    registration = subscriber._registration
    return 0 < registration.task_count == len(registration.separate_tasks())
