"""Runs three Kafka brokers while their controller and our leader are killed. Every record must be consumed."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import Process, check, free_port, run, step, wait_for

from .servers import SASL_PASSWORD, SASL_USER, Ensemble
from .tools import java
from .wire import NO_AUTH, Names, Response, Session

RECORDS_PER_BATCH = 100
LOGGING = """log4j.rootLogger=INFO, stderr
log4j.appender.stderr=org.apache.log4j.ConsoleAppender
log4j.appender.stderr.Target=System.err
log4j.appender.stderr.layout=org.apache.log4j.PatternLayout
log4j.appender.stderr.layout.ConversionPattern=%d %p %m (%c)%n
"""


class Kafka:
    """Three brokers that store their metadata under `/NAME`."""

    def __init__(self, ensemble: Ensemble, name: str, uses_sasl: bool) -> None:
        self.ensemble, self.lab, self.name, self.uses_sasl = ensemble, ensemble.lab, name, uses_sasl
        self.home = self.lab.directory / name
        self.addresses = {broker: f"127.0.0.1:{free_port()}" for broker in (1, 2, 3)}
        self.brokers: dict[int, Process] = {}
        self.produced: list[str] = []
        self.home.mkdir()
        (self.home / "log4j.properties").write_text(LOGGING)
        (self.home / "client.jaas").write_text(
            "Client {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n"
            f'  username="{SASL_USER}" password="{SASL_PASSWORD}";\n}};\n'
        )

    def configure(self, broker: int) -> Path:
        settings = {
            "broker.id": broker,
            "listeners": f"PLAINTEXT://{self.addresses[broker]}",
            "log.dirs": self.home / str(broker),
            "zookeeper.connect": f"{self.ensemble.hosts}/{self.name}",
            "zookeeper.session.timeout.ms": 10_000,
            "zookeeper.connection.timeout.ms": 60_000,
            "zookeeper.set.acl": str(self.uses_sasl).lower(),
            "offsets.topic.num.partitions": 1,
            "log.cleaner.enable": "false",
            "group.initial.rebalance.delay.ms": 0,
        }
        file = self.home / f"{broker}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        return file

    def start(self) -> None:
        """Starts any brokers that are not running, and waits until all have registered."""
        login = [f"-Djava.security.auth.login.config={self.home}/client.jaas"] if self.uses_sasl else []
        for broker in self.addresses.keys() - self.brokers.keys():
            command = java(self.lab, "kafka", *login, "kafka.Kafka", self.configure(broker), classes=self.home)
            self.brokers[broker] = self.lab.start(f"{self.name}{broker}", command)
        wait_for("three brokers", lambda: len(self.request("getChildren", "/brokers/ids", False).get("names", [])) == 3)

    def request(self, operation: str, path: str, *fields: object) -> Response:
        """Sends one request in a new, unauthenticated session."""
        session = Session(self.ensemble.ports[self.ensemble.leader()], Names())
        with session.socket:
            response = session.call(operation, f"/{self.name}{path}", *fields)
            session.call("close")
        return response

    def read(self, path: str) -> Response:
        """Returns the JSON stored in a znode, or an empty dict if the znode does not exist."""
        return dict(json.loads(self.request("getData", path, False).get("data", "{}")))

    def controller(self) -> int | None:
        return self.read("/controller").get("brokerid")

    def wait_for_replicas(self) -> None:
        """Waits until exactly the running brokers are in sync for every partition."""
        states = [f"/brokers/topics/events/partitions/{partition}/state" for partition in range(3)]
        wait_for("the replicas", lambda: all(set(self.read(it).get("isr", [])) == set(self.brokers) for it in states))

    def tool(self, main: str, arguments: str, records: str = "") -> str:
        servers = ",".join(self.addresses[broker] for broker in self.brokers)
        command = java(self.lab, "kafka", main, "--bootstrap-server", servers, *arguments.split(), classes=self.home)
        return run(*command, input=records, timeout=300)

    def topics(self, arguments: str) -> str:
        return self.tool("org.apache.kafka.tools.TopicCommand", arguments)

    def produce(self) -> None:
        records = [f"record-{len(self.produced) + number}" for number in range(RECORDS_PER_BATCH)]
        self.tool("kafka.tools.ConsoleProducer", "--topic events --request-required-acks -1", "\n".join(records))
        self.produced += records

    def consume(self) -> None:
        arguments = f"--topic events --from-beginning --max-messages {len(self.produced)} --timeout-ms 120000"
        output = self.tool("org.apache.kafka.tools.consumer.ConsoleConsumer", arguments)
        missing = set(self.produced) - set(re.findall(r"record-\d+", output))
        check(not missing, f"{len(missing)} records are missing")


@contextmanager
def running(ensemble: Ensemble, name: str, uses_sasl: bool) -> Iterator[Kafka]:
    kafka = Kafka(ensemble, name, uses_sasl)
    with step(f"{name}: three brokers start, create a topic and accept records"):
        kafka.start()
        kafka.topics("--create --topic events --partitions 3 --replication-factor 3")
        kafka.wait_for_replicas()
        kafka.produce()
    yield kafka
    for broker in kafka.brokers.values():
        broker.kill()


def survive_leader(kafka: Kafka) -> None:
    with step(f"{kafka.name}, leader killed: the brokers keep their sessions and create a topic"):
        registrations = ["/controller", *(f"/brokers/ids/{broker}" for broker in kafka.brokers)]
        before = list(map(kafka.read, registrations))
        with kafka.ensemble.leader_killed():
            kafka.topics("--create --topic second --partitions 2 --replication-factor 3")
            kafka.produce()
        check(list(map(kafka.read, registrations)) == before, "a broker registered again")


def test(ensemble: Ensemble) -> None:
    with running(ensemble, "kafka", uses_sasl=False) as kafka:
        survive_leader(kafka)
        with step("kafka, leader and controller killed: another broker becomes the controller"):
            old = wait_for("a controller", kafka.controller)
            kafka.brokers.pop(old).kill()
            with ensemble.leader_killed():
                wait_for("another controller", lambda: kafka.controller() not in (None, old))
                kafka.wait_for_replicas()
                kafka.produce()
        with step("kafka: the broker returns, every record is consumed, and a topic is deleted"):
            kafka.start()
            kafka.wait_for_replicas()
            kafka.consume()
            kafka.topics("--delete --topic second")
            wait_for("the deletion", lambda: not kafka.read("/brokers/topics/second"))


def test_with_sasl(ensemble: Ensemble) -> None:
    with running(ensemble, "kafka-sasl", uses_sasl=True) as kafka:
        survive_leader(kafka)
        with step("kafka-sasl: only the brokers may change their znodes, and every record is consumed"):
            acl = kafka.request("getACL", "/brokers/topics/second").get("acl")
            check(acl == [(1, "world", "anyone"), (31, "sasl", SASL_USER)], f"the ACL is {acl}")
            check(kafka.request("setData", "/controller", "", -1)["error"] == NO_AUTH, "an unauthenticated client can write")
            kafka.consume()
