"""`k8slite dashboard`: the viewer of reports on a running cluster, with buttons for faults.

observers, load, `injector`  ->  records  ->  `feed`  ->  `routes`  ->  the page
"""
