"""The entry points of the components and jobs that are forked from the zygote."""
