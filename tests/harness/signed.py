"""Raw requests, signed with botocore's signer. Unlike boto3, this can send invalid requests."""

import http.client
import json
from urllib.parse import urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from . import recording
from .regions import ACCESS_KEY, SECRET_KEY

TIMEOUT_SECONDS = 30


class Answer:
    """An answer of the server."""

    def __init__(self, status, body):
        self.status = status
        self.body = body
        self.json = json.loads(body) if body else {}
        # `__type` may have a prefix that ends with `#`, which clients remove.
        self.code = str(self.json.get("__type", "")).rsplit("#", 1)[-1] if status != 200 else ""
        self.message = self.json.get("message", self.json.get("Message")) if status != 200 else None

    def __repr__(self):
        return f"{self.status} {self.code} {self.message!r}" if self.status != 200 else f"200 {self.body[:200]!r}"


class Connection:
    """A persistent connection to one Region. It uses HTTPS if it gets a TLS context."""

    def __init__(self, endpoint, region, credentials=(ACCESS_KEY, SECRET_KEY), tls=None):
        self.endpoint = endpoint
        self.signer = SigV4Auth(Credentials(*credentials), "kms", region)
        address = urlsplit(endpoint).netloc
        if tls is None:
            self.http = http.client.HTTPConnection(address, timeout=TIMEOUT_SECONDS)
        else:
            self.http = http.client.HTTPSConnection(address, timeout=TIMEOUT_SECONDS, context=tls)

    def send(self, operation, body):
        """Sends `body`, as bytes or a value for JSON, and returns the answer."""
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        headers = {"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": f"TrentService.{operation}"}
        request = AWSRequest("POST", f"{self.endpoint}/", data=data, headers=headers)
        self.signer.add_auth(request)
        try:
            self.http.request("POST", "/", body=data, headers=dict(request.headers))
            answer = self.http.getresponse()
            answer = Answer(answer.status, answer.read())
        except (http.client.HTTPException, OSError):
            # A server may close a connection after refusing a request. The next request opens a new one.
            self.http.close()
            raise
        recording.record(operation, answer.status, answer.body)
        return answer
