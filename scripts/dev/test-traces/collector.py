"""Runs the Collector's receiver, and reads what it has decoded."""

import json
import os
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.processes import until


def read_attributes(owner: Any) -> dict[str, Any]:
    """JSON has no integers of 64 bits, so they come as strings."""
    return {
        attribute["key"]: int(value) if kind == "intValue" else value
        for attribute in owner.get("attributes", [])
        for kind, value in attribute["value"].items()
    }


@dataclass(frozen=True)
class Span:
    fields: dict[str, Any]
    attributes: dict[str, Any]
    resource: dict[str, Any]


class Collector:
    def __init__(self, folder: Path) -> None:
        self.output = folder / "batches.jsonl"
        self.fault = folder / "fault"
        self.process: subprocess.Popen[bytes] | None = None
        self.fail_with("")

    def start(self, **http: object) -> None:
        """Starts or restarts the receiver, with further settings of its HTTP server."""
        self.stop()
        http |= {"endpoint": "127.0.0.1:4318", "include_metadata": True}
        config = {"protocols": {"grpc": {"endpoint": "127.0.0.1:4317"}, "http": http}}
        with self.output.open("ab") as output:
            self.process = subprocess.Popen([os.environ["RECEIVER"], json.dumps(config), self.fault], stdout=output)

        def is_listening() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", 4318)) == 0

        until("the receiver listens", is_listening)

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait()

    def fail_with(self, fault: str) -> None:
        draft = self.fault.with_suffix(".new")
        draft.write_text(fault)
        draft.replace(self.fault)

    def batches(self, fault: str = "") -> list[Any]:
        whole_lines = self.output.read_bytes().split(b"\n")[:-1]
        return [batch for batch in map(json.loads, whole_lines) if batch["fault"] == fault]

    def spans(self, run: str, fault: str = "") -> list[Span]:
        spans = [
            Span(span, read_attributes(span), read_attributes(resource["resource"]))
            for batch in self.batches(fault)
            for resource in batch["traces"]["resourceSpans"]
            for scope in resource["scopeSpans"]
            for span in scope["spans"]
        ]
        return [span for span in spans if span.resource["cicd.pipeline.run.id"] == run]

    def trace(self, run: str) -> dict[str, Span]:
        """Waits for the run's root span. Returns all spans by their paths, such as `RUN CI > lint > queued`."""
        until(f"run {run} has a trace", lambda: any("parentSpanId" not in span.fields for span in self.spans(run)))
        by_id = {span.fields["spanId"]: span for span in self.spans(run)}

        def path(span: Span) -> str:
            parent = span.fields.get("parentSpanId")
            return f"{path(by_id[parent])} > {span.fields['name']}" if parent else str(span.fields["name"])

        return {path(span): span for span in by_id.values()}
