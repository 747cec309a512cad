"""`k8slite dashboard`: a live report of a running cluster, with controls to inject faults.

observers, load, `injector`  ->  records  ->  `feed`  ->  `routes`  ->  the page
"""
