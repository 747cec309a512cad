"""Kubernetes objects: kinds, schemas, defaults, validation, patches, tables. Pure: no clock, no
I/O, no trio.

An object is a plain dict in the shape of its JSON; there are no classes for kinds. This module
imports nothing, so that clients can import single modules such as `meta` cheaply.

Describing objects:
kinds.py schema.py version.py           the built-in kinds, their fields, and the Kubernetes version
custom/ custom_kinds.py                 custom resources
discovery.py openapi/ tables/           the documents and tables that clients fetch
meta.py selectors.py values/ helpers/   metadata, selectors, quantities, and shared calculations
equality.py                             whether two JSON values are equal
status.py fencing.py                    API errors, and the header that fences former leaders

Writing an object:
encoding/                               JSON, YAML and protobuf
patch/ apply/                           patches, and server-side apply
defaults/ strategies/                   default values, and the server's own changes
validation/ ratcheting.py warnings/     errors, the invalid values that may stay, and warnings
cel/ policy_checks.py pod_security/     CEL expressions, admission policies, and Pod Security
                                        Standards
caches.py                               bounded caches for the results of pure functions
"""
