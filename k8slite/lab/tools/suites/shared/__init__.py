"""What the ready-made suites have in common.

base.py        provides the clusters, and passes the scenarios to the runner
plans.py       a planned test, and how long it may take
deployment.py  deploys the manifests that `lab/tools/suites/preflight` has checked
images.py      loads the user's images once for all clusters
waiting.py     waits until a test can begin
parallel.py    runs each test in a worker process
rollback.py    undoes the rollout in a user's cluster
progress.py    shows what the tests are doing
results.py     the table, the JSON and the page
markdown.py    the summary for a pull request
output.py      prints and writes the results
"""
