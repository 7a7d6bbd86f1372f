#!/bin/sh
# Calls the cluster from another container, causes a fault, and ends it.
set -eu

encrypt() {
  curl --silent --output /dev/null --write-out "$1: %{http_code}\n" --aws-sigv4 "aws:amz:$1:kms" --user test:test \
    --header 'Content-Type: application/x-amz-json-1.1' --header 'X-Amz-Target: TrentService.Encrypt' \
    --data '{"KeyId": "alias/app", "Plaintext": "b3JkZXI="}' http://meridian:8700/
}

control() {
  curl --silent --fail --output /dev/null --json "$2" "http://meridian:8700/_meridian/$1"
}

control begin '{"fault": "kill", "region": "us-east-1"}'
encrypt us-east-1 || echo 'us-east-1: no answer'
encrypt eu-west-1
control reset '{}'
encrypt us-east-1
