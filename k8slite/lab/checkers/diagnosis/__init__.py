"""Finds the causes of availability failures in a journal.

    restarts.py    restarts that no fault requested
    episodes.py    the periods in which something was wrong with a Service
    outages.py     the episodes in which a Service had no ready endpoint, and why
    turnover.py    the episodes in which pods started or terminated
    explaining.py  matches a violation's requests with the episodes

A wrong cause is worse than none, so each diagnosis needs an event that coincides with the failures.
A missing setting only decides between the explanations of such an event.
"""
