"""GetResources of the tagging API with boto3: `python -m acceptance.tagging ENDPOINT`."""

import functools
import sys
import uuid

from botocore.config import Config

from harness.checks import claim, equal, refused, run
from harness.regions import ADMINISTRATOR, ALICE, EU, STRANGER, US, arn, clients, create, session

ENDPOINT = sys.argv[1]
# No other script uses this tag.
TEAM = f"team-{uuid.uuid4()}"


def tagging(principal=ADMINISTRATOR, region=US):
    credentials = session(region, principal.access_key, principal.secret_key)
    return credentials.client(
        "resourcegroupstaggingapi", endpoint_url=ENDPOINT, config=Config(parameter_validation=False)
    )


@functools.cache
def keys():
    us = clients(ENDPOINT)[US]
    tagged = {value: create(us, Tags=[{"TagKey": TEAM, "TagValue": value}]) for value in "abc"}
    return {name: arn(US, key_id) for name, key_id in {**tagged, "untagged": create(us)}.items()}


def found(client, **parameters):
    pages = client.get_paginator("get_resources").paginate(**parameters)
    return sorted(mapping["ResourceARN"] for page in pages for mapping in page["ResourceTagMappingList"])


@claim
def filters_and_pages_find_the_tagged_keys_of_the_account_and_region():
    a, b, c, _ = keys().values()
    team = {"TagFilters": [{"Key": TEAM}]}
    equal(found(tagging(), **team, ResourcesPerPage=1, ResourceTypeFilters=["kms:key"]), sorted([a, b, c]))
    equal(found(tagging(), TagFilters=[{"Key": TEAM, "Values": ["a", "c"]}]), sorted([a, c]))
    equal(found(tagging(), TagFilters=[{"Key": TEAM}, {"Key": "another"}]), [])
    equal(found(tagging(), **team, ResourceTypeFilters=["s3"]), [])
    equal(found(tagging(region=EU), **team), [])
    equal(found(tagging(STRANGER), **team), [])


@claim
def named_keys_come_with_their_tags():
    named = [keys()["a"], keys()["untagged"], keys()["b"].replace(US, EU), "arn:aws:s3:::bucket"]
    mappings = tagging().get_resources(ResourceARNList=named)["ResourceTagMappingList"]
    equal(mappings, [{"ResourceARN": keys()["a"], "Tags": [{"Key": TEAM, "Value": "a"}]}])
    equal(found(tagging(STRANGER), ResourceARNList=named), [])


@claim
def invalid_and_unauthorised_requests_are_refused():
    refused("AccessDeniedException", None, tagging(ALICE).get_resources)
    refused("UnknownOperationException", None, tagging().get_tag_keys)
    for parameters in (
        {"ResourcesPerPage": 101},
        {"PaginationToken": "x"},
        {"TagFilters": [{"Values": ["a"]}]},
        {"ResourceARNList": []},
        {"ResourceARNList": [keys()["a"]], "TagFilters": [{"Key": TEAM}]},
    ):
        refused("InvalidParameterException", None, functools.partial(tagging().get_resources, **parameters))


if __name__ == "__main__":
    sys.exit(run(f"the tagging API, {ENDPOINT}"))
