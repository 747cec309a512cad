"""The API server. It has no state of its own, so any number of them can use one store."""

from k8slite.apiserver.config import ApiserverConfig, StaticToken, StoreConfig
from k8slite.apiserver.server import Apiserver, serve_api

__all__ = ["Apiserver", "ApiserverConfig", "StaticToken", "StoreConfig", "serve_api"]
