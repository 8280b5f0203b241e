"""Checks what docs/operations/traces.md says. scripts/dev/test-traces.sh runs this."""

import json
import os
import re
import subprocess
import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "lib"))

from collector import Collector, read_attributes
from harness.processes import until
from harness.project import CHECKOUT, Project, job, workflow
from harness.sandbox import Sandbox

MANUAL = Path(__file__).resolve().parents[3] / "docs/operations/traces.md"
ENDPOINT = "http://127.0.0.1:4318"
SECRET = "secret-of-the-tests"
STATUS_ERROR = 2
WORKFLOW = workflow(
    ["push", "pull_request"],
    lint=job(CHECKOUT, {"name": "prüfen", "run": "echo printed-$((6 * 7)); exit 3", "continue-on-error": True}),
    test=job({"name": "check", "run": "test ${{ matrix.cpu }} = x86"}, strategy={"fail-fast": False, "matrix": {"cpu": ["arm", "x86"]}}),
    deploy=job({"name": "with ${{ secrets.KEY }}", "run": "true"}, environment="staging"),
    publish=job("true", needs="test"),
)


class Traces(unittest.TestCase):
    def setUp(self) -> None:
        self.node = self.enterContext(Sandbox(Path(os.environ["TROUPE_BIN"]), Path(self.id()[-40:])))
        self.collector = Collector(self.node.folder)
        self.addCleanup(self.collector.stop)
        self.collector.start()

    def start_node(self, **settings: object) -> None:
        self.node.settings |= {f"traces.{name}": value for name, value in (settings or {"endpoint": ENDPOINT}).items()}
        self.node.create()

    def start_project(self, text: str) -> Project:
        self.start_node()
        project = Project(self.node, "web")
        project.register(text)
        project.cli("secret set KEY --repo REPO", given=SECRET)
        return project

    def run_job(self) -> str:
        self.node.cli("submit --follow true")
        return self.newest_run()

    def newest_run(self) -> str:
        return str(self.node.get("runs")["items"][0]["id"])

    def problems(self) -> str:
        findings = json.loads(self.node.try_cli("health --json").stdout)["findings"]
        return " ".join(f"{finding['problem']}; {finding['advice']}" for finding in findings if finding["check"] == "traces")

    def wait_for_problem(self, pattern: str) -> None:
        self.assertRegex(until("health names a problem of traces", self.problems), pattern)

    def test_run_arrives_as_a_tree_with_its_results(self) -> None:
        project = self.start_project(WORKFLOW)
        [run] = project.push("first")
        trace = self.collector.trace(run)
        types = {
            "RUN CI": "run",
            "RUN CI > lint": "job",
            "RUN CI > lint > queued": "queue",
            "RUN CI > lint > attempt 1": "attempt",
            "RUN CI > lint > attempt 1 > Run actions/checkout@v4": "step",
            "RUN CI > test": "group",
            "RUN CI > test > test (x86)": "job",
        }
        self.assertEqual({path: trace[path].attributes["troupe.span.type"] for path in types}, types)
        arm = "RUN CI > test > test (arm)"
        tolerated = "RUN CI > lint > attempt 1 > prüfen"
        failed = {path for path, span in trace.items() if span.fields["status"].get("code") == STATUS_ERROR}
        self.assertEqual(failed, {"RUN CI", "RUN CI > test", arm, f"{arm} > attempt 1", f"{arm} > attempt 1 > check", tolerated})
        self.assertEqual(trace[tolerated].attributes["process.exit.code"], 3)
        self.assertEqual(trace["RUN CI > publish"].attributes["cicd.pipeline.task.run.result"], "skip")
        root = trace["RUN CI"]
        self.assertEqual(root.attributes["cicd.pipeline.result"], "failure")
        self.assertEqual(root.resource["vcs.ref.head.revision"], project.git("rev-parse", "HEAD"))
        self.assertEqual(root.resource["cicd.pipeline.run.url.full"], f"http://{self.node.address}/runs/{run}")
        for path, span in trace.items():
            self.assertEqual(span.fields["traceId"], root.fields["traceId"])
            times = [int(one.fields["startTimeUnixNano"]) for one in (root, span)]
            times += [int(one.fields["endTimeUnixNano"]) for one in (span, root)]
            self.assertEqual(times, sorted(times), path)
        self.assertNotRegex(self.collector.output.read_text(), f"{SECRET}|printed-42")

    def test_pull_request_and_its_rerun_have_exactly_the_manuals_attributes(self) -> None:
        [run] = self.start_project(WORKFLOW).open_pull_request("topic")
        first = self.collector.trace(run)
        self.node.cli(f"run rerun {run} --failed")
        second = self.collector.trace(self.newest_run())
        [link] = second["RUN CI"].fields["links"]
        self.assertEqual(link["traceId"], first["RUN CI"].fields["traceId"])
        self.assertNotEqual(link["traceId"], second["RUN CI"].fields["traceId"])
        self.assertIs(second["RUN CI > lint"].attributes["troupe.job.reused"], True)
        sent = set(read_attributes(link))
        for span in [*first.values(), *second.values()]:
            sent.update(span.attributes, span.resource)
        section = MANUAL.read_text().split("## What a trace contains")[1].split("\n## ")[0]
        self.assertEqual(sent, set(re.findall(r"`(\w+(?:\.\w+)+)`", section)))

    def test_large_run_arrives_whole_in_requests_below_one_mebibyte(self) -> None:
        self.collector.start(max_request_body_size=1 << 20)
        steps = [{"name": f"{number} {'x' * 150}", "run": "true", "if": "false"} for number in range(50)]
        [run] = self.start_project(workflow(many=job(*steps, strategy={"matrix": {"n": list(range(40))}}))).push("first")
        types = [span.attributes["troupe.span.type"] for span in self.collector.trace(run).values()]
        self.assertEqual(types.count("step"), 2000)
        self.assertGreater(len(self.collector.batches()), 2)

    def test_headers_arrive_over_https(self) -> None:
        folder = self.node.folder
        (folder / "headers").write_text("x-team: key of the team\n")
        request = "openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=collector"
        extensions = " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        subprocess.run((request + extensions).split(), cwd=folder, check=True, capture_output=True)
        self.collector.start(tls={"cert_file": f"{folder}/cert.pem", "key_file": f"{folder}/key.pem"})
        self.node.variables["SSL_CERT_FILE"] = f"{folder}/cert.pem"
        self.start_node(endpoint="https://127.0.0.1:4318/v1/traces", headers_file=f"{folder}/headers")
        self.assertIn("RUN ad hoc", self.collector.trace(self.run_job()))
        self.assertEqual(self.collector.batches()[0]["team"], ["key of the team"])

    def test_variables_of_opentelemetry_apply(self) -> None:
        self.collector.start(traces_url_path="/spans")
        self.node.variables |= {
            "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": f"{ENDPOINT}/spans",
            "OTEL_EXPORTER_OTLP_HEADERS": "x-team=a%20key",
            "OTEL_SERVICE_NAME": "ci",
            "OTEL_RESOURCE_ATTRIBUTES": "site=basement",
        }
        self.start_node(otel_variables=True)
        resource = self.collector.trace(self.run_job())["RUN ad hoc"].resource
        self.assertEqual((resource["service.name"], resource["site"]), ("ci", "basement"))
        self.assertEqual(self.collector.batches()[0]["team"], ["a key"])

    def test_runs_wait_for_a_collector_that_is_down(self) -> None:
        self.collector.stop()
        self.start_node()
        runs = [self.run_job() for _ in range(3)]
        self.wait_for_problem("Connection refused")
        self.collector.start()
        for run in runs:
            self.assertEqual(len(self.collector.trace(run)), len(self.collector.spans(run)))
        until("health is clear", lambda: not self.problems())

    def test_busy_collector_gets_the_same_spans_again(self) -> None:
        self.start_node()
        for fault, problem in {"full": "503.*sending queue is full", "throttled": "429.*too many spans"}.items():
            self.collector.fail_with(fault)
            run = self.run_job()
            self.wait_for_problem(problem)
            self.collector.fail_with("")
            accepted = list(self.collector.trace(run).values())
            self.assertEqual(self.collector.spans(run, fault)[: len(accepted)], accepted)
            until("health is clear", lambda: not self.problems())

    def test_refused_spans_are_reported_and_never_sent_again(self) -> None:
        self.start_node()
        self.collector.fail_with("unknown tenant")
        refused = self.run_job()
        self.wait_for_problem("refused.*unknown tenant")
        self.collector.fail_with("")
        self.collector.trace(self.run_job())
        self.assertEqual(self.collector.spans(refused), [])
        self.assertEqual(len(self.collector.batches("unknown tenant")), 1)

    def test_health_explains_the_port_of_grpc(self) -> None:
        self.start_node(endpoint="http://127.0.0.1:4317")
        self.run_job()
        self.wait_for_problem("not gRPC")

    def test_health_explains_a_wrong_path(self) -> None:
        self.start_node(endpoint=f"{ENDPOINT}/otlp")
        self.run_job()
        self.wait_for_problem("404.*check traces.endpoint")


if __name__ == "__main__":
    unittest.main()
