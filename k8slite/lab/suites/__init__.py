"""What the ready-made suites, `lab/service_tests` and `lab/leader_tests`, have in common."""
