"""The Helm chart and its runbooks on a Kubernetes with a real kubelet."""
