"""Light clusters: one process with an API server on a real socket, controllers and fake nodes.

    test --> cluster.py --> template.py (warm, one per test process) --fork--> process.py

They start in a fraction of a second, and a test can move their time.

The template's store is already initialized, so a cluster never needs to be reset. Because the
components communicate in memory, the cluster's clock can tell when they are all idle, and skip
ahead to the next timer (`clock.py`).

cluster.py world.py     the test's handle, and the `World` for an operator under test
template.py process.py  the warm process, and each cluster that is forked from it
components.py running.py network.py
                        open the components, keep them running, and connect them in memory
control.py requests.py  the control socket, and its requests for the clock
clock.py kills.py       movable time, and the fault injector
"""
