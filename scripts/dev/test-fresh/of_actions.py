"""An action whose tag moves, and which installs a tool into the tool cache."""

from functools import cached_property
from typing import ClassVar

from archives import Files
from harness.repository import Repository
from project import Event, Guard, Project, Shortcut, Step

MAIN = 'require("child_process").execFileSync("sh", ["-e", `${__dirname}/install.sh`], { stdio: "inherit" })'
INSTALL = """\
tool=$RUNNER_TOOL_CACHE/tool/1.0.0/x64
if [ ! -f $tool.complete ]; then
    mkdir -p $tool
    curl -fsS --user "ci:$INDEX_TOKEN" --output $tool/tool {url}/tool-1.0.0
    touch $tool.complete
fi
echo '{text}' >action.txt
"""


class Action(Project):
    styles: ClassVar = ["floating"]
    guards: ClassVar = [Guard.NONE, Guard.NONE, Guard.ADDRESS, Guard.SECRET]
    # A rerun keeps the commits of its actions.
    events: ClassVar = [Event.MAIN, Event.BRANCH, Event.PULL, Event.FORK, Event.TAG, Event.TAG]
    saves: ClassVar = Shortcut.TOOLS
    shortcuts: ClassVar = [Shortcut.TOOLS]
    installed: ClassVar = ["$RUNNER_TOOL_CACHE/tool"]

    @cached_property
    def sources(self) -> Repository:
        return Repository(self.lab, self.lab.forge, f"{self.owner}/setup-tool")

    def action_repository(self) -> str:
        return self.sources.name

    def publish(self) -> None:
        self.registry.put_archive("/tool-1.0.0", b"a tool")
        self.sources.write("action.yml", "runs: { using: node24, main: main.js }")
        self.sources.write("main.js", MAIN)
        self.sources.write("install.sh", INSTALL.format(url=self.registry.url, text=self.newest().text()))
        self.sources.git("tag", "--force", "v1", self.sources.commit_all())

    def files(self) -> Files:
        return {"build.sh": "cp action.txt out/result"}

    def install_steps(self) -> list[Step]:
        return [{"uses": f"{self.sources.name}@v1"}]
