"""The `expect` entries that set a limit on a measured duration or rate.

limit.py                      the base of limits on a load, and expected outages
write_gap.py errors.py latency.py recovery.py
                              limits on a load's requests
"""
