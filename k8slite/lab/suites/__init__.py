"""The framework of the kits' ready-made suites, which need only the user's manifests.

preflight/  decides, without a cluster, what the manifests lack and what to supply or skip
shared/     deploys the manifests, runs a suite's tests and reports their results

The additions of `preflight` are ordinary manifests and node settings, so the runner stays strict. A
command deploys and plans on a first cluster, so that a mistake is reported once. The first test
inherits that cluster, and the others start their own, with hard links to its images. Most tests put
no load on the API: watch events prove that it accepts writes, and the runner probes it only when
they stop.

To add a suite, create the package `suite` in a kit, with `lab/kits/leader/suite` as a model. Add a
command in `cli` with the flags of `cli/chaos_suites.py`, and register it in `cli/chaos.py`. Your
subclass of `BaseSuite` supplies three things:

- `needs` says what the cluster must provide.
- `discover` finds the software in a running cluster. It returns a `Subject` that can wait for the
  software and reset it, and a `SuiteTest` for each test, which a pure function plans.
- `row` is a subclass of `Row`, which turns a verdict into a finding, figures and notes.

A test is an ordinary scenario. To add one to a suite's package:

1. Write the scenario by hand first. Check that it fails for a real program with the bug, and passes
   for a correct one. Add any new observation or check to the kit, where every scenario can use it.
2. In `scenarios.py`, add its question to `QUESTIONS`, and let `plan_tests` yield a `SuiteTest`. If
   the test does not apply to some software, yield it with the reason in `skipped`.
3. In `results.py`, word the finding of a pass. Causes and fixes come from the checkers' diagnoses.
4. Add its name to `TESTS` in the command's module, and describe it in the manual.
5. Test the plan without a cluster, and add the broken and the correct program to `tests/accuracy`.
"""
