import pytest


@pytest.fixture
async def api(nursery):
    # Imported late, because each mutant of a constant starts pytest again.
    from tests.safety.controllers import Cluster

    return Cluster(nursery)
