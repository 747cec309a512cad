# Needs Python 3.11 or newer, and make. Everything goes into .venv; see .ci/setup.

PACKAGES := raftkv netsim k8slite bench
WITH_VENV := PATH="$(CURDIR)/.venv/bin:$$PATH:/usr/sbin:/sbin"
LANES := exec env $(WITH_VENV) python -m tests.lanes
COVERAGE := "coverage>=7.10,<8"
COMPILE := .venv/bin/uv pip compile -q --no-header --no-emit-index-url --no-emit-find-links \
	--universal --extra kubectl --no-annotate --generate-hashes --python-version 3.11.0

# The set-up does not precompile the libraries, so Python must be allowed to cache their bytecode.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: setup test-environments test test-short test-long test-all test-failed test-machines test-campaigns accuracy accuracy-leaders accuracy-programs accuracy-services accuracy-databases prepare bytecode quick lint docs figures site demo soak mutants coverage lock clean

setup:
	@.ci/setup

test: prepare
	$(LANES) short $(ARGS)

# `make test` without the linters.
test-short: setup
	$(LANES) short $(ARGS)

# The linters use only one CPU, so a fresh clone is compiled meanwhile.
prepare: setup
	@$(MAKE) --no-print-directory --jobs=2 --assume-old=setup lint bytecode

# Compiles the source and the tests ahead of the first run, which reports any error.
bytecode: setup
	@[ -e .venv/.bytecode ] || $(WITH_VENV) python -m pytest --collect-only -qq >/dev/null 2>&1 || true
	@touch .venv/.bytecode 2>/dev/null || true

test-long:
	@.ci/setup long
	@.ci/lint-js
	$(LANES) long $(ARGS)

test-all: test test-long

test-failed: setup
	$(LANES) failed

test-environments: setup
	.venv/bin/python -m tests.environments

test-machines:
	@.ci/setup campaigns
	$(LANES) machines --jobs=1 -svv $(ARGS)

test-campaigns:
	@.ci/setup campaigns
	$(LANES) campaigns $(ARGS)

accuracy: accuracy-leaders accuracy-programs accuracy-services accuracy-databases

accuracy-databases:
	@.ci/setup campaigns
	exec env $(WITH_VENV) python -m tests.accuracy.databases $(ARGS)

accuracy-services:
	@.ci/setup long
	exec env $(WITH_VENV) python -m tests.accuracy.services $(ARGS)

accuracy-leaders:
	@.ci/setup long
	exec env $(WITH_VENV) python -m tests.accuracy $(ARGS)

accuracy-programs:
	@.ci/setup long
	exec env $(WITH_VENV) python -m tests.accuracy.programs $(ARGS)

quick: lint
	$(LANES) short --quick --failures=.pytest_cache/failed/quick

docs: setup
	.venv/bin/python -m k8slite.codegen.pages

# Records the published benchmark tables; see bench/README.md.
figures: setup
	exec env $(WITH_VENV) python -m bench.record

site: setup
	.venv/bin/python -m k8slite.codegen.site

lint: setup
	.venv/bin/ruff check $(PACKAGES) tests
	.venv/bin/ruff format --check $(PACKAGES) tests
	.venv/bin/mypy
	.venv/bin/lint-imports --no-cache --no-logo

demo:
	@.ci/setup demo
	$(WITH_VENV) k8slite demo

# Real members under real faults, until stopped. Simulated ones: SIM_SEEDS=0:5000 make test-long
soak: setup
	.venv/bin/python -m tests.campaign --seconds 0

# These two targets install their tools on demand, because CI runs neither. See docs/development/testing.md.
mutants: setup
	.venv/bin/python -m pip install -q "cosmic-ray>=8.9,<9" $(COVERAGE)
	exec env $(WITH_VENV) python -m tests.mutants $(ARGS)

coverage: export COVERAGE_FILE := $(CURDIR)/build/coverage/data
coverage: setup
	.venv/bin/python -m pip install -q $(COVERAGE)
	$(WITH_VENV) coverage run --branch --source=raftkv,netsim,k8slite -m pytest -q -m "not long and not campaign" $(ARGS)
	.venv/bin/coverage report --skip-covered --sort=cover
	.venv/bin/coverage html --directory=build/coverage/html

# After a change of dependencies in pyproject.toml; pins that still fit are kept.
lock:
	.venv/bin/python -m pip install -q uv
	$(COMPILE) --extra dev pyproject.toml -o requirements.lock
	echo hatch-fancy-pypi-readme | $(COMPILE) -c requirements.lock pyproject.toml - -o .ci/demo.lock

clean:
	rm -rf .venv .hypothesis .import_linter_cache .mypy_cache .pytest_cache .ruff_cache build dist
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
