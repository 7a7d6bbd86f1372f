apiVersion: v2
name: meridian
description: One Region of Meridian, a multi-Region key management service with the AWS KMS API
type: application
version: 1.0.0
appVersion: 1.0.0
kubeVersion: ">=1.27.0-0"
