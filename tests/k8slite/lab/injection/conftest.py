from tests.k8slite.apiserver.conftest import server, session

__all__ = ["server", "session"]
