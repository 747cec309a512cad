"""Authentication, impersonation and authorization."""
