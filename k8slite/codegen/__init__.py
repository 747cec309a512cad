"""Development tools that generate the API schema and parts of the manual."""
