"""A small kube-apiserver client, with writers and watchers that recover from failures like real clients do."""

import base64
import contextlib
import http.client
import json
import re
import ssl
import threading
import time
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any

import harness
from harness import Failure, check

from .node import Node

NETWORK_ERRORS = (OSError, http.client.HTTPException)
RETRY_SECONDS = 0.05


def config_maps(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}/configmaps"


class Api:
    """An administrator connection to a node's API server. Not thread-safe."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self._connection = http.client.HTTPSConnection(node.address, 6443, timeout=90, context=_tls(node))

    def request(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        try:
            data = None if body is None else json.dumps(body)
            self._connection.request(method, path, data, {"Content-Type": "application/json"})
            response = self._connection.getresponse()
            return response.status, response.read()
        except NETWORK_ERRORS:
            self._connection.close()
            raise

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Retries a request until its outcome is known. Returns `None` when creating an object that already exists."""
        deadline = time.monotonic() + harness.DEADLINE_SECONDS
        while True:
            try:
                status, text = self.request(method, path, body)
            except NETWORK_ERRORS as error:
                status, text = HTTPStatus.BAD_GATEWAY, repr(error).encode()
            if status < HTTPStatus.MULTIPLE_CHOICES:
                return json.loads(text)
            if (method, status) == ("POST", HTTPStatus.CONFLICT):
                return None
            is_temporary = status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.TOO_MANY_REQUESTS
            check(is_temporary and time.monotonic() < deadline, f"{method} {path}: {status} {text!r}")
            time.sleep(RETRY_SECONDS)

    def watch(self, path: str, version: str, seconds: int) -> Iterator[Any]:
        """Yields the events after a resource version. The API server closes the stream after `seconds`."""
        with contextlib.closing(self._connection):
            self._connection.request("GET", f"{path}?watch=1&resourceVersion={version}&timeoutSeconds={seconds}")
            for line in self._connection.getresponse():
                yield json.loads(line)

    def create_namespace(self, name: str) -> None:
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})

    def write(self, namespace: str, name: str, value: str, is_new: bool = True) -> None:
        """Creates or replaces a ConfigMap."""
        body = {"metadata": {"name": name, "labels": {"test": "data"}}, "data": {"value": value}}
        if is_new:
            self.call("POST", config_maps(namespace), body)
        else:
            self.call("PUT", f"{config_maps(namespace)}/{name}", body)

    def values(self, namespace: str) -> tuple[dict[str, str], str]:
        """Returns the values written by `write` in a namespace, and the resource version of the list."""
        found = self.call("GET", f"{config_maps(namespace)}?labelSelector=test")
        values = {item["metadata"]["name"]: item["data"]["value"] for item in found["items"]}
        return values, found["metadata"]["resourceVersion"]

    def deploy(self, namespace: str, name: str, replicas: int) -> None:
        labels = {"app": name}
        pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app"}]}}
        spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod}
        path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
        self.call("POST", path, {"metadata": {"name": name}, "spec": spec})

    def wait_for_pods(self, namespace: str, count: int) -> None:
        """Waits until the controllers have created exactly `count` Pods."""
        path = f"/api/v1/namespaces/{namespace}/pods"
        harness.wait_for(f"{count} Pods in {namespace}", lambda: len(self.call("GET", path)["items"]) == count)


def _tls(node: Node) -> ssl.SSLContext:
    pem = node.etc / "admin.pem"
    if not pem.exists():
        parts = re.findall(r"client-(?:certificate|key)-data: (.*)", (node.etc / "super-admin.conf").read_text())
        pem.write_bytes(b"".join(map(base64.b64decode, parts)))
    context = ssl.create_default_context(cafile=node.etc / "pki" / "ca.crt")
    context.load_cert_chain(pem)
    return context


class Informer:
    """Keeps a local copy of the values in a namespace. Like client-go, it only relists when the server requires it."""

    def __init__(self, node: Node, namespace: str) -> None:
        self._api, self._namespace = Api(node), namespace
        self.values, self._version = self._api.values(namespace)
        self._is_stopped = False
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        while not self._is_stopped:
            with contextlib.suppress(Failure, *NETWORK_ERRORS):
                for event in self._api.watch(config_maps(self._namespace), self._version, seconds=30):
                    self._on_event(event.get("object", event))
            time.sleep(RETRY_SECONDS)

    def _on_event(self, item: Any) -> None:
        if item["kind"] == "ConfigMap":
            self._version = item["metadata"]["resourceVersion"]
            if "value" in item["data"]:
                self.values[item["metadata"]["name"]] = item["data"]["value"]
        elif item["code"] == HTTPStatus.GONE:
            self.values, self._version = self._api.values(self._namespace)

    def stop_at(self, expected: dict[str, str]) -> None:
        """Waits until the local copy equals `expected`, then stops the watch."""
        harness.wait_for(f"a watch to show all writes in {self._namespace}", lambda: self.values == expected)
        self._is_stopped = True
