"""The framework of the kits' ready-made suites, which need only the user's manifests.

preflight/  decides, without a cluster, what the manifests lack and what to supply or skip
shared/     deploys the manifests, runs a suite's tests and reports their results

The additions of `preflight` are ordinary manifests and node settings, so the runner stays strict. A
command deploys and plans on a first cluster, so that a mistake is reported once. The first test
inherits that cluster, and the others start their own, with hard links to its images. Most tests put
no load on the API: watch events prove that it accepts writes, and the runner probes it only when
they stop.
"""
