"""Checks the isolation of list-append transactions (pure).

The anomalies are those of Adya, "Weak Consistency" (1999). That lists reveal the order of their
versions is from Kingsbury and Alvaro, "Elle" (2020). The condition for snapshot isolation is from
Cerone and Gotsman, "Analysing Snapshot Isolation" (2016).

The checker infers the order of the appends from the reads, builds a dependency graph, and finds
cycles in linear time using strongly connected components. Its searches for a short counterexample,
and for the order of appends that nobody read, have a fixed budget.
"""
