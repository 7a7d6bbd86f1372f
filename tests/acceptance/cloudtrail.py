"""CloudTrail's LookupEvents with boto3 and the AWS CLI: `python -m acceptance.cloudtrail ENDPOINT`.

Every answer is compared with the API model of CloudTrail.
"""

import datetime
import functools
import json
import os
import subprocess
import sys
from pathlib import Path

from botocore.config import Config
from botocore.loaders import create_loader

from clients.conformance.model import Model
from clients.conformance.responses import Responses
from harness.checks import claim, equal, eventually, holds, refused, run
from harness.regions import (
    ACCESS_KEY,
    ADMINISTRATOR,
    ALICE,
    EU,
    SECRET_KEY,
    STRANGER,
    US,
    arn,
    clients,
    create,
    replicate,
    session,
)

ENDPOINT = sys.argv[1]
KEY_EVENTS = 7


class NoExceptions:
    """No difference from the model is accepted."""

    def find(self, *_):
        return None


model = Model(create_loader().load_service_model("cloudtrail", "service-2"))
answers = Responses(model, NoExceptions())


@functools.cache
def trail(region=US, principal=ADMINISTRATOR):
    """Returns a client whose answers are compared with the model."""
    found = session(region, principal.access_key, principal.secret_key).client(
        "cloudtrail", endpoint_url=ENDPOINT, config=Config(retries={"max_attempts": 0})
    )
    found.meta.events.register("response-received.cloudtrail", _compare)
    return found


def _compare(response_dict, event_name, **_):
    operation, body = event_name.rsplit(".", 1)[1], response_dict["body"].decode()
    answers.judge({"suite": "boto3", "operation": operation, "status": response_dict["status_code"], "body": body})


def by(key, value):
    return {"LookupAttributes": [{"AttributeKey": key, "AttributeValue": value}]}


def events(region=US, principal=ADMINISTRATOR, **arguments):
    """Returns all events, following the pages."""
    pages = trail(region, principal).get_paginator("lookup_events").paginate(**arguments)
    return [event for page in pages for event in page["Events"]]


def names(found):
    return [event["EventName"] for event in found]


def aws(*arguments):
    """Returns the output of the installed AWS CLI."""
    environment = os.environ | {
        "AWS_ENDPOINT_URL": ENDPOINT,
        "AWS_ACCESS_KEY_ID": ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        "AWS_DEFAULT_REGION": US,
        "AWS_PAGER": "",
    }
    command = [Path(sys.executable).with_name("aws"), "cloudtrail", "lookup-events", *arguments]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout


@functools.cache
def used_key():
    """Returns the ID of a key with one creation and some encryptions."""
    us = clients(ENDPOINT)[US]
    key_id = create(us)
    for number in range(KEY_EVENTS - 1):
        us.encrypt(KeyId=key_id, Plaintext=b"x", EncryptionContext={"number": str(number)})
    return key_id


@claim
def the_events_of_a_key_are_those_that_were_requested():
    key_id, key_arn = used_key(), arn(US, used_key())
    found = events(**by("ResourceName", key_arn))
    equal(names(found), ["Encrypt"] * (KEY_EVENTS - 1) + ["CreateKey"])
    equal(names(events(**by("ResourceName", key_id))), names(found), "by key ID")
    equal(names(events(EU, **by("ResourceName", key_arn))), [], "in another Region")
    newest = found[0]
    record = json.loads(newest["CloudTrailEvent"])
    equal(record["requestParameters"]["encryptionContext"], {"number": str(KEY_EVENTS - 2)})
    equal((newest["EventId"], newest["ReadOnly"]), (record["eventID"], "true"))
    equal((newest["EventSource"], newest["Username"]), ("kms.amazonaws.com", ADMINISTRATOR.name))
    equal(newest["EventTime"].timestamp(), _instant(record["eventTime"]).timestamp())
    equal(newest["Resources"], [{"ResourceType": "AWS::KMS::Key", "ResourceName": key_arn}])
    holds("meridian" not in record, "members that CloudTrail does not have")


def _instant(text):
    return datetime.datetime.fromisoformat(text)


@claim
def each_attribute_finds_an_event_by_its_own_value():
    event = events(**by("ResourceName", arn(US, used_key())))[0]
    values = {
        "EventId": event["EventId"],
        "EventName": event["EventName"],
        "ReadOnly": event["ReadOnly"],
        "Username": event["Username"],
        "ResourceType": event["Resources"][0]["ResourceType"],
        "ResourceName": event["Resources"][0]["ResourceName"],
        "EventSource": event["EventSource"],
        "AccessKeyId": event["AccessKeyId"],
    }
    for key, value in values.items():
        found = trail().lookup_events(**by(key, value))["Events"]
        holds(event["EventId"] in [one["EventId"] for one in found], f"{key}={value}")
        if key in event:
            equal({one[key] for one in found}, {value}, key)
        if key != "ReadOnly":
            equal(events(**by(key, "nothing")), [], key)


@claim
def pages_have_each_event_once_while_new_ones_are_recorded():
    us, known = clients(ENDPOINT)[US], events(**by("ResourceName", arn(US, used_key())))
    arguments, found = by("ResourceName", arn(US, used_key())) | {"MaxResults": 2}, []
    while True:
        page = trail().lookup_events(**arguments)
        holds(len(page["Events"]) <= 2, "a page is too long")
        found += page["Events"]
        if "NextToken" not in page:
            break
        arguments["NextToken"] = page["NextToken"]
        us.describe_key(KeyId=used_key())
    equal([event["EventId"] for event in found], [event["EventId"] for event in known])


@claim
def the_time_range_is_inclusive():
    found = events(**by("ResourceName", arn(US, used_key())))
    first, last = found[-1]["EventTime"], found[0]["EventTime"]
    within = events(**by("ResourceName", arn(US, used_key())), StartTime=first, EndTime=last)
    equal(len(within), len(found))
    second = datetime.timedelta(seconds=1)
    equal(events(**by("ResourceName", arn(US, used_key())), EndTime=first - second), [])


@claim
def each_region_records_that_shared_properties_were_synchronised():
    us, eu = clients(ENDPOINT)[US], clients(ENDPOINT)[EU]
    key_id = create(us, MultiRegion=True)

    def synchronisations(region):
        found = events(region, **by("ResourceName", arn(region, key_id)))
        found = [event for event in found if event["EventName"] == "SynchronizeMultiRegionKey"]
        response = [json.loads(event["CloudTrailEvent"])["responseElements"] for event in found]
        equal(response, [{"keyId": arn(region, key_id)}] * len(found))
        return len(found)

    def recorded(what, count):
        for region in (US, EU):
            eventually(f"{region} has recorded {what}", lambda region=region: synchronisations(region) == count)

    equal(synchronisations(US), 0, "a new key has nothing to synchronise")
    replicate(us, eu, key_id)
    recorded("the replica", 1)
    us.enable_key_rotation(KeyId=key_id)
    recorded("automatic rotation", 2)
    us.rotate_key_on_demand(KeyId=key_id)
    recorded("the rotation", 3)
    us.update_primary_region(KeyId=key_id, PrimaryRegion=EU)
    recorded("the primary Region", 4)


@claim
def only_principals_with_the_action_see_events_and_only_those_of_their_account():
    message = (
        f"User: {ALICE.arn} is not authorized to perform: cloudtrail:LookupEvents because no identity-based policy "
        "allows the cloudtrail:LookupEvents action"
    )
    refused("AccessDeniedException", message, trail(principal=ALICE).lookup_events)
    trail(principal=STRANGER).lookup_events()
    seen = events(principal=STRANGER)
    accounts = {json.loads(event["CloudTrailEvent"])["recipientAccountId"] for event in seen}
    equal(accounts, {STRANGER.account})
    denied = events(**by("Username", ALICE.name))[0]
    record = json.loads(denied["CloudTrailEvent"])
    equal((denied["EventName"], record["errorCode"]), ("LookupEvents", "AccessDeniedException"))


@claim
def invalid_requests_have_the_declared_errors():
    look_up, now = trail().lookup_events, datetime.datetime.now(datetime.UTC)
    unknown = "Lookup attribute key cannot be null or empty."
    refused("InvalidLookupAttributesException", unknown, look_up, **by("Nothing", "x"))
    refused("InvalidLookupAttributesException", "Lookup attribute key is invalid.", look_up, **by("ReadOnly", "x"))
    hour = datetime.timedelta(hours=1)
    range_text = "The start time precedes the end time."
    refused("InvalidTimeRangeException", range_text, look_up, StartTime=now, EndTime=now - hour)
    refused("InvalidMaxResultsException", None, look_up, MaxResults=51)
    refused("InvalidNextTokenException", "Can't decrypt marker", look_up, NextToken="x")
    refused("InvalidEventCategoryException", None, look_up, EventCategory="data")
    token = look_up(MaxResults=1)["NextToken"]
    refused("InvalidNextTokenException", None, look_up, NextToken=token, **by("EventName", "Encrypt"))
    refused("InvalidNextTokenException", None, trail(EU).lookup_events, NextToken=token)
    equal(look_up(EventCategory="insight")["Events"], [])
    refused("UnknownOperationException", "", trail().list_trails)


@claim
def the_commands_of_guides_work_in_every_region():
    key_arn = arn(US, used_key())
    found = json.loads(aws("--lookup-attributes", f"AttributeKey=ResourceName,AttributeValue={key_arn}"))["Events"]
    equal(names(found), names(events(**by("ResourceName", key_arn))))
    for region, kms in clients(ENDPOINT).items():
        kms.list_keys()
        attribute = "AttributeKey=EventSource,AttributeValue=kms.amazonaws.com"
        arguments = ["--region", region, "--lookup-attributes", attribute, "--max-items", "3", "--output", "text"]
        query = ["--query", "Events[].[EventTime,EventName,Username]"]
        holds("\t" in aws(*arguments, *query), f"no events in {region}")


@claim
def answers_conform_to_the_api_model():
    equal(sorted(answers.differences), [])
    equal(answers.unseen_outputs("LookupEvents"), [])
    not_used = {"UnsupportedOperationException", "OperationNotPermittedException"}
    equal(set(answers.unseen_errors("LookupEvents")), not_used)


sys.exit(run(f"CloudTrail at {ENDPOINT}"))
