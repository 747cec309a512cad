"""What a binding waits for (permits, volumes, claims), and the status of unscheduled pods."""
