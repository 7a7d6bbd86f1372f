"""Real clients and libraries against the KMS API, and its conformance with AWS's model."""
