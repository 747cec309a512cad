"""Creates authenticator and authorizer from the configuration."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from k8slite.apiserver.auth.accounts import ServiceAccountTokens
from k8slite.apiserver.auth.authenticate import Authenticator, Authenticators
from k8slite.apiserver.auth.authorize import DEFAULT_CHAIN, Authorizer
from k8slite.apiserver.auth.configuration import (
    Anonymous,
    Authentication,
    read_authentication,
    read_authorization,
)
from k8slite.apiserver.auth.configuration import Authorizer as Settings
from k8slite.apiserver.auth.front_proxy import FrontProxy
from k8slite.apiserver.auth.jwt import Signer, Verifier
from k8slite.apiserver.auth.nodes import NodeAuthorizer
from k8slite.apiserver.auth.oidc import OpenIdConnect
from k8slite.apiserver.auth.rbac import Rbac
from k8slite.apiserver.auth.remote import from_kubeconfig
from k8slite.apiserver.auth.webhooks import TokenWebhook, WebhookAuthorizer
from k8slite.apiserver.config import ApiserverConfig
from k8slite.apiserver.outbound.backends import Backends
from k8slite.apiserver.watching.watch_cache import WatchCache
from raftkv.base.text_files import read_yaml_text

T = TypeVar("T")


def make_authenticator(
    config: ApiserverConfig, watch_cache: WatchCache, backends: Backends, signer: Signer | None
) -> Authenticator:
    """Build the authenticator from the server's configuration.

    Raises OSError, or a ValueError that names the file and the field.
    """
    public_keys = config.service_account_public_keys
    if signer is not None:
        public_keys = public_keys or (signer.public_key(),)
    issuer, accounts = config.service_account_issuer, None
    if public_keys:
        accounts = ServiceAccountTokens(watch_cache, Verifier(public_keys), issuer)
    settings = Authentication()
    if config.authentication_config:
        settings = _read(config.authentication_config, read_authentication)
    webhook = None
    if config.token_webhook:
        webhook = TokenWebhook(from_kubeconfig(backends, config.token_webhook), (issuer,))
    proxy = None
    if config.proxy_client_ca:
        proxy = FrontProxy(config.proxy_client_ca, config.request_header_names)
    ways = Authenticators(
        config.tokens,
        accounts,
        OpenIdConnect(settings.issuers, backends) if settings.issuers else None,
        webhook,
        proxy,
        settings.anonymous or Anonymous(config.anonymous),
        issuer,
    )
    return Authenticator(watch_cache, ways)


def make_authorizer(
    config: ApiserverConfig, watch_cache: WatchCache, backends: Backends
) -> Authorizer:
    """Build the authorizer chain from the server's configuration.

    Raises OSError, or a ValueError that names the file and the field.
    """
    rbac = Rbac(watch_cache)
    nodes = NodeAuthorizer(watch_cache, lambda: rbac.role_rules("system:node"))
    if not config.authorization:
        return Authorizer(rbac, nodes, (Settings("AlwaysAllow"),))
    if not config.authorization_config:
        return Authorizer(rbac, nodes, DEFAULT_CHAIN)
    chain = _read(config.authorization_config, read_authorization)
    hooks = {
        each.name: WebhookAuthorizer(each, from_kubeconfig(backends, each.kubeconfig))
        for each in chain
        if each.type == "Webhook"
    }
    return Authorizer(rbac, nodes, chain, hooks)


def _read(path: str, read: Callable[[str], T]) -> T:
    try:
        return read(read_yaml_text(path))
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
