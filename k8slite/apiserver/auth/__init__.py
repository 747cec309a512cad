"""Authentication, impersonation and authorization.

open.py configuration.py  build the authenticator and the authorizer from config files
authenticate.py           finds a request's user
accounts.py bootstrap_tokens.py token_file.py oidc.py front_proxy.py
                          one source of users each
jwt.py jose.py            sign and verify JSON Web Tokens
impersonation.py          acting as another user
authorize.py              decides whether the user may make the request
rbac.py nodes.py          the RBAC and Node authorizers
webhooks.py remote.py     authentication and authorization webhooks, and their HTTPS clients
"""
