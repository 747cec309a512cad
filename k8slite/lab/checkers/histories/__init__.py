"""Checks client histories of sets, registers, queues and locks (pure).

history.py circumstances.py         shared helpers, and the faults and pods around a violation
sets.py queues.py locks.py          one checker each
registers.py search.py              linearizability, and the search for a valid order

Databases:
database_runs.py authors.py         the members and the primary, and who acknowledged each write
losses.py members.py failovers.py   check lost writes, catching up, and the failover
database_settings.py                what the settings promise
durability.py                       judges by the settings what a run could not take from the disks
causes.py database_fixes.py         the list of causes, and their fixes
database_causes.py failover_causes.py database_logs.py database_operators.py
                                    explain a failure, and word its fix
"""
