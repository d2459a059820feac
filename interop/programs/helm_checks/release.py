"""Operates and observes one Helm release of the chart."""

import base64
import json
import re
import ssl
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import ROOT, Failure, check, run, wait_for

from .kubernetes import DOMAIN, PROGRAMS, Kubernetes

CHART = ROOT / "deploy" / "helm" / "trimaran"
GUIDE = ROOT / "docs" / "deploy" / "kubernetes.md"
NAME = "trimaran"
KEEP_VALUES = "--reset-then-reuse-values"
# Five members with the default requests would not fit on a small machine.
SMALL = ["resources.requests.cpu=10m", "resources.requests.memory=64Mi"]
OPEN = ["tls.enabled=false", "auth.enabled=false"]


def default_image() -> str:
    """Returns the image that the chart uses by default, provided that its version matches the workspace's."""
    (version,) = re.findall(r'^version = "(.+)"$', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)
    return f"localhost/trimaran:{version}"


def documented(heading: str) -> str:
    """Returns the first block of commands under a heading of the guide."""
    found = re.search(rf"^#+ {heading}\n.*?^```sh\n(.*?)^```", GUIDE.read_text(), re.MULTILINE | re.DOTALL)
    if not found:
        raise Failure(f"the guide has no commands under {heading!r}")
    return found[1]


def suggested(message: str) -> str:
    """Returns the indented commands in a message from the chart."""
    return "\n".join(re.findall(r"^  ((?:helm|kubectl) .*)", message, re.MULTILINE))


def rejects(action: Callable[[], object], message: str) -> str:
    """Checks that `action` fails with an error that contains `message`, and returns the error."""
    try:
        action()
    except Failure as error:
        check(message in str(error), f"expected {message!r}, but the error was: {error}")
        return str(error)
    else:
        raise Failure(f"expected the error {message!r}, but the command succeeded")


class Release:
    """A release in a new namespace that enforces the `restricted` Pod Security Standard."""

    def __init__(self, cluster: Kubernetes, namespace: str, scheme: str = "https") -> None:
        self.cluster, self.namespace, self.scheme = cluster, namespace, scheme
        self.host = f"{NAME}.{namespace}.svc.{DOMAIN}"
        self.url = f"{scheme}://{self.host}:2379"
        cluster.kubectl("create", "namespace", namespace)
        cluster.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, *arguments: str, input: str | None = None) -> str:
        return self.cluster.kubectl(f"--namespace={self.namespace}", *arguments, input=input)

    def helm(self, *arguments: str) -> str:
        return self.cluster.helm(f"--namespace={self.namespace}", *arguments)

    def install(self, *values: str) -> str:
        return self.helm("install", NAME, str(CHART), *(f"--set={it}" for it in [*SMALL, *values]))

    def upgrade(self, *values: str) -> str:
        return self.helm("upgrade", NAME, str(CHART), KEEP_VALUES, *(f"--set={it}" for it in values))

    def paste(self, commands: str, chart: Path = CHART) -> None:
        """Runs commands from the guide or from the chart's messages in a shell, as a user of this namespace would."""
        directory = self.cluster.directory / self.namespace
        directory.mkdir(exist_ok=True)
        tools = "".join(f'{it}() {{ {PROGRAMS / it} --namespace={self.namespace} "$@"; }}\n' for it in ("helm", "kubectl"))
        script = re.sub(r"\bCHART\b|deploy/helm/trimaran", str(chart), commands)
        run("bash", "-ec", tools + script, env=self.cluster.environment, cwd=directory, input="")

    def get(self, name: str) -> Any:
        """Returns an object, given as KIND/NAME."""
        return json.loads(self.kubectl("get", name, "--output=json"))

    def bootstrap_job(self) -> str:
        """Returns the Job that the bootstrap signal selects, as job/NAME."""
        (job,) = self.get(f"service/{NAME}-bootstrap")["spec"]["selector"].values()
        return f"job/{job}"

    def uninstall(self) -> None:
        self.helm("uninstall", NAME)
        wait_for("the members to stop", lambda: not self.pods())

    def trimaran(self, *arguments: str) -> str:
        """Runs a command in the first pod, where it can use the administration socket."""
        return self.kubectl("exec", f"{NAME}-0", "--", "trimaran", *arguments)

    def as_root(self, *arguments: str) -> str:
        """Runs a command in the first pod with the generated credentials, which reading or writing keys requires."""
        user = f"--user=root:{self.secret(f'{NAME}-root', 'password')}"
        return self.trimaran("--cacert=/etc/trimaran/tls/ca.crt", user, *arguments)

    def objects(self, kind: str, component: str) -> dict[str, Any]:
        listed = self.kubectl("get", kind, f"--selector=app.kubernetes.io/component={component}", "--output=json")
        return {it["metadata"]["name"]: it for it in json.loads(listed)["items"]}

    def pods(self) -> dict[str, str]:
        """Returns the UID of each member's pod, by name."""
        return {name: pod["metadata"]["uid"] for name, pod in self.objects("pods", "member").items()}

    def members(self) -> dict[str, int]:
        """Returns the ID of each member, by name."""
        listed = json.loads(self.trimaran("ctl", "member", "list", "--write-out=json"))
        return {it.get("name", ""): it["ID"] for it in listed["members"]}

    def pod_urls(self) -> list[str]:
        return [f"{self.scheme}://{pod}.{NAME}-peers.{self.namespace}.svc.{DOMAIN}:2379" for pod in self.pods()]

    def secret(self, name: str, key: str) -> str:
        data = json.loads(self.kubectl("get", "secret", name, "--output=json"))["data"]
        return base64.b64decode(data[key]).decode()

    def wait_until_healthy(self, size: int) -> None:
        """Waits until the pods are up to date, and are exactly the members of a healthy cluster."""
        expected = {f"{NAME}-{number}" for number in range(size)}
        self.kubectl("rollout", "status", f"statefulset/{NAME}", "--timeout=5m")
        wait_for(f"{size} pods and members", lambda: set(self.pods()) == set(self.members()) == expected)
        wait_for("a healthy cluster", lambda: self.trimaran("status").startswith("healthy"))

    def delete_volumes(self, *numbers: int) -> None:
        """Deletes the volumes of the given pods, together with the pods."""
        claims = [f"data-{NAME}-{number}" for number in numbers]
        self.kubectl("delete", "pvc", "--wait=false", *claims)
        self.delete_pods(*numbers)

    def delete_pods(self, *numbers: int) -> None:
        names = [f"{NAME}-{number}" for number in numbers]
        old = {uid for name, uid in self.pods().items() if name in names}
        # kubectl's own wait can hang if a pod has already been recreated under the same name.
        self.kubectl("delete", "pod", "--wait=false", *names)
        wait_for("the pods to be deleted", lambda: old.isdisjoint(self.pods().values()))


class Client:
    """Sends requests to the JSON gateway as root, and verifies the server's certificate."""

    def __init__(self, authority: str, password: str) -> None:
        self.tls = ssl.create_default_context(cadata=authority)
        self._password, self.token = password, ""
        handlers = [urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls)]
        self._opener = urllib.request.build_opener(*handlers)

    def post(self, url: str, body: object) -> str:
        try:
            if not self.token:
                login = url.partition("/v3/")[0] + "/v3/auth/authenticate"
                self.token = json.loads(self.anonymous(login, {"name": "root", "password": self._password}))["token"]
            return self.send(url, body, {"Authorization": self.token})
        except Failure:
            self.token = ""
            raise

    def anonymous(self, url: str, body: object = None) -> str:
        return self.send(url, body, {})

    def send(self, url: str, body: object, headers: dict[str, str], method: str | None = None) -> str:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(url, data, headers, method=method)
        try:
            with self._opener.open(request, timeout=5) as response:
                return str(response.read().decode())
        except urllib.error.HTTPError as error:
            raise Failure(f"{url}: {error.code} {error.read().decode()}") from None
