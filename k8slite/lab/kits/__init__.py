"""One folder for each kind of software that the lab tests. The engine imports none of them.

service/   the availability of a Service
leader/    leader election
history/   the consistency of what an application's clients saw
database/  replicated databases, on top of the `set` of `history`
address/   virtual addresses; the smallest kit, so read it first
operator/  operators under faults of the API

Each `kit.py` lists its kit's workloads, observers, checkers and reviewer in `KIT`, and is itself
listed in `lab/base/kits.py`.

Kits use the same names where they apply. `load.py` and `observer.py` write records, `checks.py`
reads them, `causes.py` and `fixes.py` explain a failure, and the package `suite` generates
scenarios. A `Reviewer` (`lab/checkers/reviewer.py`) adds causes, doubts and caveats to checks that
are not its own. Kits are independent, except that `database` builds on `history`, and `database`
and `service` on `leader`. No `kit.py` imports its suite.

Some parts of a subject stay in the engine:

- Record types and the words of `wait: {until: ...}`, because they are file formats.
- Finding an application's leader, and the database clients, because any scenario can aim a fault
  at `leader:NAME`.
- `ApplicationLoad` and `HistoryChecker`, because plugins extend them.

To add a check, follow steps 1 to 3. For a kit, follow all four.
`tests/k8slite/lab/kits/cordons.py` is a kit in one file.

1. Declare the records that the check needs in `lab/journal`, and run `make docs`.
2. Write an `Observer` or a `Workload` that writes them, and a `Checker` that reads them. If the
   runner must wait for the subject, let the observer call the function that the checker uses.
3. List these classes in `KIT`. Put their tests below `tests/k8slite/lab/kits`.
4. Add the module to `KITS` in `lab/base/kits.py`. Name the kit in the `lab-kits` contract of
   `pyproject.toml`, above the kits that it imports.

To add a cause or a fix:

1. Declare the cause in the kit's `causes.py`, and run `make docs`, which writes the manual's table.
2. Return a `Diagnosis` with that cause and the workload that has the flaw.
3. If a change follows from the run, pass it to `Fix.of` (`lab/journal/fixes.py`), which words it,
   and drops it if it is in force already. The suites then write its patch. `workload_of` in
   `lab/checkers/fixes` finds the objects. To read another field of theirs, add it to `SPEC` in
   `lab/runner/observers/settings.py`, unless it can hold a password.
4. Add the change to `CASES` in `tests/k8slite/lab/suites/shared/test_patches.py`, and a program
   that it cures to `tests/accuracy`.
"""
