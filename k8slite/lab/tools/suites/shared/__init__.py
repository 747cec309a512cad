"""What the ready-made suites have in common.

base.py        `BaseSuite`, which a suite subclasses, and which connects the other parts
flags.py       the flags that all suites share
contract.py    the values that a suite supplies: its needs and its discovery
clusters.py    starts the clusters, and deploys the software
attempts.py    runs one test, by passing its scenario to the runner
tracing.py     repeats a failed test with ptrace, if only that can show its cause
saving.py      writes the tests as scenario files instead
plans.py       a planned test, and how long it may take
deployment.py  deploys the manifests that `preflight` has checked
images.py      loads the user's images once for all clusters
waiting.py     waits until a test can begin
parallel.py    runs each test on its own cluster, in the pool
turns.py       lets a test wait on its ready cluster until another test ends
in_turn.py     runs the tests one after another on a shared cluster
rollback.py    undoes the rollout in a user's cluster
progress.py    shows what the tests are doing
results.py     the table, the JSON and the page
offers.py      collects the fixes of failed tests, and the command that tries them
patches.py     writes fixes as a kustomize component
components.py  reads and applies such a component, for --fixes
markdown.py    the summary for a pull request
output.py      prints and writes the results
"""
