"""Checks the isolation of list-append transactions (pure).

The anomalies are those of Adya, "Weak Consistency" (1999). That lists reveal the order of their
versions is from Kingsbury and Alvaro, "Elle" (2020). The condition for snapshot isolation is from
Cerone and Gotsman, "Analysing Snapshot Isolation" (2016).
"""
