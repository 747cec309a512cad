"""Ready-made tests, which need only the user's manifests.

preflight/  decides, without a cluster, what the manifests lack and what to supply or skip
shared/     deploys the manifests, runs a suite's tests and reports their results
service/    `chaos service`: its discovery, tests and causes
leader/     `chaos leader`: its discovery, tests and causes
"""
