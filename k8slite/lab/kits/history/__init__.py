"""Tests the consistency of what an application's clients saw.

kit.py         lists the classes below for the engine
loads/         the workloads `set`, `register`, `queue`, `lock` and `append`
checks/        the checkers of the first four
transactions/  the checker of `append`

Their base classes are in the engine, because plugins extend them too: `lab/workloads/application`
and `lab/checkers/histories`. The checkers also accept histories that were imported from Jepsen.
"""
