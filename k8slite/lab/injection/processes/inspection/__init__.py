"""Lets a chaos test observe pods by means that no fault can break.

requests.py     the messages that start and stop the observation
pod_request.py  the message that asks about one pod
service.py      in the supervisor: switches auditing on, and runs the inspector during a test
inspector.py    a job that reads pods' processes, and runs leader rules inside the pods
"""
