from tests.k8slite.apiserver.conftest import protocol, server, session

__all__ = ["protocol", "server", "session"]
