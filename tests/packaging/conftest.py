from collections.abc import Iterator

import pytest
from containers import Container


@pytest.fixture
def container() -> Iterator[Container]:
    container = Container()
    yield container
    container.remove()
