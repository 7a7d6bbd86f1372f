"""Ciphertexts and grants that show whether a Region has kept its keys and its revocations."""

import json
import os
from typing import Any

from botocore.config import Config

from .checks import equal, eventually, refused
from .installed import API_PORT, Installed
from .regions import Principal, create, session


class Ciphertext:
    """A random text, encrypted with a new single-Region key."""

    def __init__(self, kms: Any) -> None:
        self.key = create(kms)
        self.plaintext = os.urandom(16)
        self.blob = kms.encrypt(KeyId=self.key, Plaintext=self.plaintext)["CiphertextBlob"]

    def check(self, kms: Any) -> None:
        equal(kms.decrypt(CiphertextBlob=self.blob)["Plaintext"], self.plaintext, f"the plaintext of {self.key}")


class Grantee:
    """A user without a policy, with grants for two keys. The grant that is kept shows that the user still works."""

    def __init__(self, cluster: Installed, region: str) -> None:
        self.region = region
        cluster.run("identity", "user", "create", "app")
        made = json.loads(cluster.run("identity", "access-key", "create", "app", "--output=json"))
        self.session = session(region, made["access_key_id"], made["secret_access_key"])

        kms = cluster.kms(region)
        self.kept = Ciphertext(kms)
        self.revoked = Ciphertext(kms)
        grant = {"GranteePrincipal": Principal("app").arn, "Operations": ["Decrypt"]}
        kms.create_grant(KeyId=self.kept.key, **grant)
        self.grant_id = kms.create_grant(KeyId=self.revoked.key, **grant)["GrantId"]
        self.revoked.check(self._client(cluster))

    def _client(self, cluster: Installed) -> Any:
        """Returns the user's client, as soon as the Region serves users. For that it needs a lease from the leader."""
        endpoint = f"https://{cluster.hosts[self.region]}:{API_PORT}"
        config = Config(retries={"max_attempts": 0}, read_timeout=30)
        kms = self.session.client("kms", endpoint_url=endpoint, verify=str(cluster.authority), config=config)
        eventually("the grant that is kept works", lambda: kms.decrypt(CiphertextBlob=self.kept.blob))
        return kms

    def revoke(self, cluster: Installed) -> None:
        cluster.kms(self.region).revoke_grant(KeyId=self.revoked.key, GrantId=self.grant_id)

    def check_revoked(self, cluster: Installed) -> None:
        self.revoked.check(cluster.kms(self.region))
        refused("AccessDeniedException", None, self._client(cluster).decrypt, CiphertextBlob=self.revoked.blob)
