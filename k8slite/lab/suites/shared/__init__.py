"""What the ready-made suites have in common.

base.py        `BaseSuite`, which a suite subclasses; start here
contract.py    what a suite supplies: its flags, needs, discovery and planned tests
clusters.py    starts the clusters, and deploys the software
deployment.py  deploys the manifests that `preflight` has checked
images.py      loads the user's images once for all clusters
waiting.py     waits until a test can begin
attempts.py    runs the tests, each on its own cluster or in turn on a shared one
rollback.py    undoes the rollout in a user's cluster
progress.py    shows what the tests are doing
results.py     the table, the JSON and the page
output.py      writes the results, the fixes, or the tests as scenarios
patches.py     turns fixes into a kustomize component
components.py  reads and applies such a component, for --fixes
definitions.py the names by which kustomize selects an object
overlays.py    asks kustomize for those names, and where the component works
"""
