"""The handlers of resources: verbs, strategies of kinds, subresources and virtual resources."""
