#!/usr/bin/env python3
"""Prints each crate's share of the product's lines, and the circles of files that import each other.

Lines are those in `src`, without unit tests. A file imports another if it names one of its items by a path, also
through re-exports. Declaring a module or re-exporting an item is no import.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LARGEST_CIRCLE = 5
Module = tuple[str, ...]
Graph = dict[Module, set[Module]]

USE = re.compile(r"^\s*(pub(?:\([^)]*\))? )?use ([^;]+);", re.MULTILINE)


def product_crates() -> list[Path]:
    return [*(ROOT / name for name in ("node", "workers", "actors", "raft-store")), *sorted((ROOT / "crates").glob("*/*"))]


def product_text(path: Path) -> str:
    return re.split(r"^#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{", path.read_text(), flags=re.MULTILINE)[0]


def source_files(crate: Path) -> dict[Module, Path]:
    files = {}
    for path in sorted((crate / "src").rglob("*.rs")):
        parts = path.relative_to(crate / "src").with_suffix("").parts
        if "tests" not in parts:
            files[parts[:-1] if parts[-1] in ("mod", "lib") else parts] = path
    return files


def use_paths(tree: str) -> Iterator[Module]:
    """Turns `a::{b, c::d}` into `a::b` and `a::c::d`."""
    prefixes: list[Module] = [()]
    path: Module = ()
    for token in re.findall(r"\bas \w+|\w+|[{},]", tree + ","):
        if token == "{":
            prefixes.append(prefixes[-1] + path)
            path = ()
        elif token in ",}":
            if path:
                yield prefixes[-1] + path
            path = ()
            if token == "}":
                prefixes.pop()
        elif not token.startswith("as "):
            path += (token,)


def import_graph(files: dict[Module, Path]) -> Graph:
    code = {module: re.sub(r"//.*", "", product_text(path)) for module, path in files.items()}
    imports = {
        module: {path[-2 if path[-1] == "self" else -1]: path for use in USE.finditer(text) for path in use_paths(use[2])}
        for module, text in code.items()
    }

    def resolve(module: Module, path: Module, followed: frozenset[tuple[Module, str]] = frozenset()) -> Module | None:
        first = path[0]
        if first not in ("crate", "super", "self") and (*module, first) not in files:
            return None
        for name in path:
            if name == "crate":
                module = ()
            elif name == "super":
                module = module[:-1]
            elif (*module, name) in files:
                module += (name,)
            elif name != "self":
                imported = imports.get(module, {}).get(name)
                # A macro is re-exported under its own name, so imports can lead back to where they began.
                if not imported or (module, name) in followed:
                    return module
                return resolve(module, imported, followed | {(module, name)})
        return module

    graph: Graph = {}
    for module, text in code.items():
        paths = [path for use in USE.finditer(text) if not use[1] for path in use_paths(use[2])]
        paths += [tuple(path.split("::")) for path in re.findall(r"\b\w+(?:::\w+)+", USE.sub("", text))]
        targets = (resolve(module, path) for path in paths)
        graph[module] = {target for target in targets if target is not None and target in files}
    return graph


def circles(graph: Graph) -> set[frozenset[Module]]:
    reach: Graph = {}
    for start in graph:
        seen, todo = {start}, [start]
        while todo:
            new = graph[todo.pop()] - seen
            seen |= new
            todo += new
        reach[start] = seen
    return {frozenset(other for other in reach[one] if one in reach[other]) for one in graph}


def main() -> None:
    files = {crate.name: source_files(crate) for crate in product_crates()}
    lines = {name: sum(product_text(path).count("\n") for path in own.values()) for name, own in files.items()}
    total = sum(lines.values())
    print(f"{total:7} lines")
    for name in sys.argv[1:] or sorted(lines, key=lambda name: -lines[name]):
        print(f"{lines[name]:7} {lines[name] / total:6.1%} {name}")
        for circle in circles(import_graph(files[name])):
            if len(circle) > LARGEST_CIRCLE:
                print(f"    circle of {len(circle)}:", *sorted("/".join(module) or "lib" for module in circle))


if __name__ == "__main__":
    main()
