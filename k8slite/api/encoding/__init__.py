"""Objects as bytes: JSON, YAML and protobuf, in the form that kube-apiserver gives them."""
