"""Requests that the API server makes: to webhooks, aggregated servers and kubelets."""
