"""Light clusters: one process with an API server on a real socket, controllers and fake nodes.

    test --> cluster.py --> template.py (warm, one per test process) --fork--> process.py

They start in a fraction of a second, and a test can move their time.
"""
