"""Lets a chaos test observe pods by means that no fault can break.

requests.py   the messages
service.py    in the supervisor: switches auditing on, and runs the inspector while a test needs it
inspector.py  a job that reads pods' processes, and runs leader rules inside the pods
"""
