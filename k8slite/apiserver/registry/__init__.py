"""The handlers of resources: verbs, subresources and virtual resources."""
