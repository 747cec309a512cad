"""Seeded random CRDs, objects, policies and device selectors, sent to both API servers.

Each seed makes about 1,000 requests. The comparison covers status codes, estimated costs, the
results of rules and validations, the invalid fields of objects, and the returned objects with their
generation and field owners. It does not cover the wording of errors.

In the family `objects`, each seed installs 25 schemas and runs trials on them. `make test` replays
two of its seeds, `make test-long` replays the other families, and a campaign tries 1,000 new
schemas in each run.

kube-apiserver 1.34 does not enable the lists extension (`sort`, `slice` and others) or the formats
`k8s-short-name` and `k8s-long-name` for new CRDs, so they are left out. So is the evaluation of
device selectors, which happens in the scheduler.
"""
