"""Writes docs/conformance.md from the results of the requests and from the recordings."""

from collections import Counter, defaultdict

HEAD = """\
# Conformance with the AWS KMS API

<!-- `.ci/run page` writes this file from tests/clients/conformance, and `.ci/run conformance` compares it. -->

## Differences from AWS

| topic | in Meridian |
| --- | --- |
| custom key stores | There are none. The operations on one always refuse, and `DescribeCustomKeyStores` lists none. |
| SM2 | The key spec `SM2` is refused. |
| ciphertexts | Symmetric ciphertexts have Meridian's own format, so [those of AWS do not decrypt](migration.md). |
| outages | A change that all Regions share [needs a majority](majority.md) of them. |
| rate quotas | They are off unless you [switch them on](sizing.md#rate-quotas). |
| principals | In `meridian dev`, a policy may [name a user or role that does not exist yet](iam.md#principals). |
| policies | [Some statements](../crates/kms-policy/OVERVIEW.md) that have no effect at AWS are refused. |
| STS | It has `AssumeRole`, `AssumeRoleWithWebIdentity`, `GetCallerIdentity` and \
[`GetSessionToken`](iam.md#sessions-of-users), without MFA. \
`GetFederationToken` and the other operations get `InvalidAction`. |
| signatures | The header `X-Amz-Target` must be signed, as every SDK does. |

The pages on [IAM](iam.md#the-iam-api), [CloudTrail](audit.md#look-up-events-with-cloudtrails-api) and \
[CloudWatch](monitoring.md#cloudwatch) cover those APIs.
"""

DIFFERENCES = """\
### Differences from the API model

AWS publishes a model of its API (`kms/2014-11-01`), from which the SDKs are generated. Meridian departs from it
in these cases. An error in this table is one that the model does not declare for the operation.

| operations | error | behaviour |
| --- | --- | --- |"""

UNSEEN_ERRORS = """\
### Errors that are rare or do not occur

The model declares these errors, but the recorded tests do not get them in every run. The errors about custom key stores
are left out.

| error | operations | reason |
| --- | --- | --- |"""

METHOD = """\
## How this is tested

The tests compare a running cluster with the model that the newest botocore ships.

**Requests.** The model has {inputs} input members, with {bounds} bounds and {values} values of enumerations.
The tests derive {requests} requests from it: a valid one, two wrong JSON types for each member at any depth, values at
each bound and one beyond it, every value of every enumeration and two invalid ones, and each required member left out.
They compare error messages sentence by sentence.

**Answers.** Every recorded answer to the suites below is valid according to the model: its members, types, bounds and
errors. The answers show {seen_outputs} of {outputs} output members, and {seen_errors} of {errors} declared errors.
[exceptions.toml](../tests/clients/conformance/exceptions.toml) has the reason for each of the others.

| suite in `tests/`; `e2e` uses the AWS SDK for Rust | operations that it calls |
| --- | --- |"""

# An error with more operations than this does not list them.
LISTED_OPERATIONS_MAX = 12


def table_row(*cells):
    """Returns a row of a Markdown table."""
    return "| " + " | ".join(map(str, cells)) + " |"


class Page:
    """The page, and the problems that prevent it from being correct."""

    def __init__(self, model, exceptions, board, responses):
        self.model = model
        self.exceptions = exceptions
        self.board = board
        self.responses = responses
        # Reason -> {subject -> operations}.
        self.excused = {
            "error": defaultdict(lambda: defaultdict(list)),
            "output": defaultdict(lambda: defaultdict(list)),
        }
        self.unexcused = []
        self._judge()

    def text(self):
        """Returns the text of the page."""
        sections = (self._differences(), self._unseen_errors(), self._operations(), self._method())
        return "\n".join([HEAD, *("\n".join(lines) + "\n" for lines in sections)])

    def _judge(self):
        for operation in self.model.operations:
            for kind, unseen in (
                ("error", self.responses.unseen_errors(operation)),
                ("output", self.responses.unseen_outputs(operation)),
            ):
                for subject in unseen:
                    reason = self.exceptions.find(kind, operation, subject)
                    if reason is None:
                        self.unexcused.append(f"{operation}: no test shows the {kind} {subject}")
                    else:
                        self.excused[kind][reason][subject].append(operation)
            # Errors that only some runs show count as not shown, so that the page does not depend on the run.
            for error in sorted(self.responses.errors[operation] & set(self.model.errors(operation))):
                reason = self.exceptions.find_sometimes("error", operation, error)
                if reason is not None:
                    self.excused["error"][reason][error].append(operation)

    def _differences(self):
        yield DIFFERENCES
        for kind in ("probe", "value", "wider", "undeclared"):
            for row in self.exceptions.tables.get(kind, ()):
                operations = "every operation" if row["operations"] == ["*"] else ", ".join(row["operations"])
                errors = row["subjects"] if kind == "undeclared" else []
                yield table_row(operations, ", ".join(f"`{error}`" for error in errors), row["reason"])

    def _unseen_errors(self):
        hidden = {row["reason"] for row in self.exceptions.tables["error"] if not row.get("shown", True)}
        rows = []
        for reason, errors in self.excused["error"].items():
            if reason in hidden:
                continue
            for error, operations in errors.items():
                names = sorted(set(operations))
                where = "all that declare it" if len(names) > LISTED_OPERATIONS_MAX else ", ".join(names)
                rows.append(table_row(f"`{error}`", where, reason))

        yield UNSEEN_ERRORS
        yield from sorted(rows)

    def _operations(self):
        by_status = defaultdict(list)
        for operation in self.model.operations:
            by_status[self._status(operation)].append(operation)
        served = len(self.model.operations) - len(self.board["missing"])

        yield "## Operations\n"
        yield f"Meridian answers {served} of the model's {len(self.model.operations)} operations.\n"
        yield table_row("status", "operations")
        yield table_row("---", "---")
        for status, operations in by_status.items():
            yield table_row(status, ", ".join(operations))

    def _status(self, operation):
        if operation in self.board["missing"]:
            return "missing"
        differences = self.board["differences"].get(operation, 0)
        if differences:
            return f"{differences} differences"
        if any(line.startswith(f"{operation}: ") for line in self.unexcused):
            return "incomplete"
        # No custom key store can be created, so none of the operations on one succeeds.
        return "always refuses" if operation.endswith("CustomKeyStore") else "complete"

    def _method(self):
        totals = Counter()
        suites = Counter()
        for operation in self.model.operations:
            totals.update(self._counts(operation))
            suites.update(self.responses.suites[operation] - {"conformance board"})

        yield METHOD.format(requests=sum(self.board["requests"].values()), **totals)
        for suite, operations in sorted(suites.items()):
            yield table_row(suite, operations)

    def _counts(self, operation):
        """Returns the size of an operation in the model, and how much of it the recordings show."""
        inputs = self._members(self.model.input(operation))
        output = self.model.output(operation)
        outputs = self._members(output) if output is not None else []

        errors = set(self.model.errors(operation))
        unseen_errors = set(self.responses.unseen_errors(operation))
        for excused in self.excused["error"].values():
            unseen_errors.update(error for error, operations in excused.items() if operation in operations)

        return {
            "inputs": len(inputs),
            "bounds": sum(bound in shape for shape in inputs for bound in ("min", "max", "pattern")),
            "values": sum(len(shape.get("enum", ())) for shape in inputs),
            "outputs": len(outputs),
            "seen_outputs": len(outputs) - len(self.responses.unseen_outputs(operation)),
            "errors": len(errors),
            "seen_errors": len(errors - unseen_errors),
        }

    def _members(self, shape):
        """Returns the shapes of a structure's members, at any depth."""
        return [member for path, member in self.model.walk(shape) if path and path[-1] not in ("[]", "{}")]
