"""The proxy modes. Each has a pure part that computes rules, and a writer that applies them."""
