"""Does to a stand-in for a container what Kubernetes does with a pod's variables, volumes and probes."""

import os
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from containers import IMAGE, Container

NAMESPACE = "default"


def replace_all(text: str, replacements: dict[str, str]) -> str:
    """Replaces in one pass, because a replacement may contain another key."""
    return re.sub("|".join(map(re.escape, replacements)), lambda match: replacements[match[0]], text)


@dataclass
class Cluster:
    addresses: dict[str, str]
    """The loopback address that stands for each host name."""
    secrets: dict[str, dict[str, str]] = field(default_factory=dict)

    def create_secret(self, command: str, directory: Path) -> None:
        """Carries out a `kubectl create secret generic` that was run in the directory."""
        name, *sources = command.removeprefix("kubectl create secret generic ").split()
        self.secrets[name] = {}
        for source in sources:
            flag, argument = source.split("=", 1)
            key, _, value = argument.rpartition("=")
            assert flag in ("--from-file", "--from-literal")
            self.secrets[name][key or Path(value).name] = (directory / value).read_text() if flag == "--from-file" else value


class Pod:
    def __init__(self, cluster: Cluster, name: str, workload: dict[str, Any], container: Container) -> None:
        self.cluster = cluster
        self.name = name
        self.container = container
        self.spec = workload["spec"]["template"]["spec"]
        [self.definition] = self.spec["containers"]
        # The container has the image's volume already.
        mounts = [mount for mount in self.definition["volumeMounts"] if mount["mountPath"] != IMAGE["VOLUME"]]
        self.paths = {mount["mountPath"]: str(self._mount(mount["name"])) for mount in mounts}
        self.environment: dict[str, str] = {}
        for variable in self.definition["env"]:
            self.environment[variable["name"]] = self._value(variable)
        self.arguments = [self._expand(word) for word in self.definition.get("command", []) + self.definition["args"]]

    def passes(self, kind: str) -> bool:
        probe = self.definition[kind]
        if "exec" in probe:
            return self.container.run([self._expand(word) for word in probe["exec"]["command"]]).returncode == 0
        ports = {port["name"]: port["containerPort"] for port in self.definition["ports"]}
        return self.container.get(probe["httpGet"]["path"], ports[probe["httpGet"]["port"]]).returncode == 0

    def _mount(self, name: str) -> Path:
        [volume] = (volume for volume in self.spec["volumes"] if volume["name"] == name)
        directory = self.container.root / name
        directory.mkdir()
        if "emptyDir" in volume:
            directory.chmod(0o777)
            return directory
        for key, value in self.cluster.secrets[volume["secret"]["secretName"]].items():
            file = directory / key
            file.write_text(value)
            file.chmod(volume["secret"]["defaultMode"])
            if os.geteuid() == 0:
                os.chown(file, 0, self.spec["securityContext"]["fsGroup"])
        return directory

    def _value(self, variable: dict[str, Any]) -> str:
        if "value" in variable:
            return self._expand(variable["value"])
        source = variable["valueFrom"]
        if "fieldRef" in source:
            return {"metadata.name": self.name, "metadata.namespace": NAMESPACE}[source["fieldRef"]["fieldPath"]]
        return self.cluster.secrets[source["secretKeyRef"]["name"]][source["secretKeyRef"]["key"]]

    def _expand(self, text: str) -> str:
        text = re.sub(r"\$\((\w+)\)", lambda match: self.environment[match[1]], text)
        return replace_all(text, self.paths | self.cluster.addresses)
