"""Lists and removes what a node has in Docker."""

import subprocess

from .node import Node
from .processes import run, until


def node_id(node: Node) -> str:
    return (node.data / "node-id").read_text().strip()


def listed(node: Node, kind: str, *options: str) -> list[str]:
    return run("docker", kind, "ls", "--filter", f"label=troupe.node={node_id(node)}", *options).split()


def containers(node: Node) -> set[str]:
    names = ["--all", "--format", "{{.Names}}"]
    # The firewall's helper has no label.
    helpers = run("docker", "ps", "--filter", f"name=troupe-{node_id(node)}-", *names).split()
    return {*listed(node, "container", *names), *helpers}


def remove_leftovers(node: Node) -> None:
    if not (node.data / "node-id").exists():
        return

    # The engine refuses to remove a container that it is still removing for the node.
    for name in containers(node):
        subprocess.run(["docker", "rm", "--force", "--volumes", name], check=False, capture_output=True)
    until("the node's containers are gone", lambda: not containers(node))

    # Docker 20.10 can keep the endpoint of a removed container. It then prints a refusal, and the results still count.
    for kind, options in {"network": [], "volume": ["--force"], "image": ["--force"]}.items():
        for name in set(listed(node, kind, "-q")):
            subprocess.run(["docker", kind, "rm", *options, name], check=False, stdout=subprocess.DEVNULL)
