"""Encodes and decodes objects as JSON, YAML and protobuf, the way kube-apiserver does."""
