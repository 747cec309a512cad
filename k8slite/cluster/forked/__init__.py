"""What runs in the processes that are forked from the zygote: components and jobs."""
