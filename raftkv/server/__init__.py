"""One member of the store: its replica, its peers, its clients and their watches."""

from raftkv.server.config import ServerConfig
from raftkv.server.main import Server
from raftkv.server.running import open_server

__all__ = ["Server", "ServerConfig", "open_server"]
