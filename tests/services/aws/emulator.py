"""SQS, SNS and STS by moto on loopback, with signatures and rights checked.

The first line of output has the endpoint and the keys. Each line of input names a queue, and is answered with its messages.
"""

import json
import logging
import sys
from typing import Any

import boto3
from moto import settings
from moto.server import ThreadedMotoServer
from moto.sts.responses import TokenResponse

logging.getLogger("werkzeug").setLevel(logging.ERROR)
server = ThreadedMotoServer("127.0.0.1", port=0, verbose=False)
server.start()
ENDPOINT = f"http://127.0.0.1:{server.get_host_and_port()[1]}"


def client(service: str, key_id: str = "dummy", secret_key: str = "dummy") -> Any:
    return boto3.client(service, "eu-west-1", endpoint_url=ENDPOINT, aws_access_key_id=key_id, aws_secret_access_key=secret_key)


def allowing(**statement: object) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


def keys_of_user(name: str, policy: str) -> list[str]:
    iam = client("iam")
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="rights", PolicyDocument=policy)
    keys = iam.create_access_key(UserName=name)["AccessKey"]
    return [keys["AccessKeyId"], keys["SecretAccessKey"]]


def keys_of_role(name: str, policy: str) -> list[str]:
    iam = client("iam")
    role = iam.create_role(RoleName=name, AssumeRolePolicyDocument=allowing(Action="sts:AssumeRole", Principal={"AWS": "*"}))
    iam.put_role_policy(RoleName=name, PolicyName="rights", PolicyDocument=policy)
    keys = client("sts").assume_role(RoleArn=role["Role"]["Arn"], RoleSessionName=name)["Credentials"]
    return [keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"]]


def create_targets() -> None:
    sqs, sns = client("sqs"), client("sns")
    sqs.create_queue(QueueName="plain")
    sqs.create_queue(QueueName="binary")
    sqs.create_queue(QueueName="by-role")
    for name in ("small", "small-batches"):
        sqs.create_queue(QueueName=name, Attributes={"MaximumMessageSize": "1024"})
    for name in ("ordered.fifo", "replayed.fifo", "batches.fifo", "subscriber.fifo", "batch-subscriber.fifo"):
        sqs.create_queue(QueueName=name, Attributes={"FifoQueue": "true"})
    for name, queue in (("news.fifo", "subscriber.fifo"), ("batches.fifo", "batch-subscriber.fifo")):
        topic = sns.create_topic(Name=name, Attributes={"FifoTopic": "true"})["TopicArn"]
        subscriber = f"arn:aws:sqs:eu-west-1:123456789012:{queue}"
        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=subscriber, Attributes={"RawMessageDelivery": "true"})


create_targets()
# In AWS, the permission to send covers batches. moto wants their own names.
sending = allowing(Action=["sqs:SendMessage", "sqs:SendMessageBatch", "sns:Publish", "sns:PublishBatch"], Resource="*")
reader = client("sqs", *keys_of_user("reader", allowing(Action="sqs:*", Resource="*")))
account = {"endpoint": ENDPOINT, "user": keys_of_user("relay", sending), "role": keys_of_role("relay", sending)}
# Unlike AWS, moto would require a signature on AssumeRoleWithWebIdentity.
TokenResponse._authenticate_and_authorize_normal_action = lambda *_: None
settings.INITIAL_NO_AUTH_ACTION_COUNT = 0
print(json.dumps(account), flush=True)
for line in sys.stdin:
    queue = f"{ENDPOINT}/123456789012/{line.strip()}"
    received = reader.receive_message(
        QueueUrl=queue, MaxNumberOfMessages=10, AttributeNames=["All"], MessageAttributeNames=["All"]
    )
    print(json.dumps(received.get("Messages", [])), flush=True)
