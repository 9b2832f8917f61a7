"""Administers Kafka where the Rust client can't: admin.py PORT FUNCTION ARGUMENT…. Prints the function's result as JSON."""

import json
import signal
import sys
from contextlib import closing
from typing import Any

from kafka import KafkaAdminClient
from kafka.admin import ACL, ACLOperation, ACLPermissionType, ResourcePattern, ResourceType
from kafka.admin._users import UserScramCredentialUpsertion
from kafka.structs import TopicPartition

SECONDS_MAX = 120


def denial(rule: str) -> ACL:
    """A rule is OPERATION:TOPIC, or OPERATION: for the cluster."""
    operation, topic = rule.split(":")
    resource = ResourcePattern(ResourceType.TOPIC, topic) if topic else ResourcePattern(ResourceType.CLUSTER, "kafka-cluster")
    return ACL("User:*", "*", ACLOperation[operation], ACLPermissionType.DENY, resource)


def deny(admin: Any, *rules: str) -> None:
    denials = [denial(rule) for rule in rules]
    # A resource with any ACL denies whatever none of them allows.
    others = [ACL("User:*", "*", ACLOperation.ALL, ACLPermissionType.ALLOW, one.resource_pattern) for one in denials]
    result = admin.create_acls(others + denials)
    assert not result["failed"], result


def allow(admin: Any, rule: str) -> None:
    [(_, deleted, _)] = admin.delete_acls([denial(rule)])
    assert deleted


def set_password(admin: Any, user: str, password: str) -> None:
    errors = admin.alter_user_scram_credentials([UserScramCredentialUpsertion(user, "SCRAM-SHA-256", password)])
    assert not any(errors.values()), errors


def count_producers(admin: Any, topic: str) -> int:
    """Counts the producer IDs that have written to the first partition."""
    [state] = admin.describe_producers([TopicPartition(topic, 0)]).values()
    return len(state.active_producers)


if __name__ == "__main__":
    signal.alarm(SECONDS_MAX)
    port, name, *arguments = sys.argv[1:]
    functions: dict[str, Any] = {function.__name__: function for function in (deny, allow, set_password, count_producers)}
    with closing(KafkaAdminClient(bootstrap_servers=f"127.0.0.1:{port}")) as client:
        print(json.dumps(functions[name](client, *arguments)))
