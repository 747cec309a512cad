"""Objects that the API server accepts must not harm the components that read them."""
