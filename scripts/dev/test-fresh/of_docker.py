"""Docker's builds, and jobs in an image whose tag moves."""

from typing import ClassVar

from archives import Files
from harness.processes import run
from project import Event, Facts, Guard, Project, Shortcut
from registry import sha256


class ImageProject(Project):
    styles: ClassVar = ["floating"]
    guards: ClassVar = [Guard.NONE]

    def image_name(self) -> str:
        return f"{self.owner}/base"

    def image_version(self) -> str:
        return self.newest().version

    def publish(self) -> None:
        self.lab.push_image(self.image_name(), self.image_version())

    def known_facts(self) -> Facts:
        return {"artifact out/base": sha256(f"{self.image_name()} {self.image_version()}\n".encode())}


class Docker(ImageProject):
    styles: ClassVar = ["base stays", "base stays", "base moves"]
    hooks: ClassVar = ["no hook", "no hook", "can act outside"]
    # Forks get no engine.
    events: ClassVar = [Event.MAIN, Event.BRANCH, Event.BRANCH, Event.PULL, Event.PULL, Event.TAG, Event.RERUN, Event.FRESH_RERUN]
    saves: ClassVar = Shortcut.LAYERS
    shortcuts: ClassVar = [Shortcut.LAYERS, Shortcut.IMAGES]

    def image_version(self) -> str:
        return self.newest().version if self.variant.style == "base moves" else "1.0.0"

    def publish(self) -> None:
        super().publish()
        self.registry.put_latest("/lib", self.newest().version)

    def files(self) -> Files:
        lines = [
            f"FROM {self.image_name()}:latest AS build",
            f"RUN mkdir /out && cp /version /out/base && wget -O /out/fetched {self.registry.url}/lib",
            "COPY input.txt /out/result",
            "FROM scratch",
            "COPY --from=build /out /",
        ]
        return {"Dockerfile": "\n".join(lines), "build.sh": "docker build --output image .\ncp image/* out/"}

    def variables(self, token: str) -> dict[str, str]:
        return {"DEPLOY_TOKEN": "${{ secrets.DEPLOY_TOKEN }}"} if self.variant.hook == "can act outside" else {}

    def may_be_stale(self, event: Event, fact: str) -> bool:
        """Docker's own rule holds where nothing ships."""
        return event in (Event.BRANCH, Event.PULL) and self.variant.hook != "can act outside" and "out/fetched" in fact


class Container(ImageProject):
    hooks: ClassVar = ["no hook", "pulled by hand", "named volume"]

    def reference(self) -> str:
        return f"{self.lab.images.address}/{self.image_name()}:latest"

    def publish(self) -> None:
        super().publish()
        if self.variant.hook == "pulled by hand" and not run("docker", "images", "--quiet", self.reference()):
            run("docker", "pull", "--quiet", self.reference())

    def files(self) -> Files:
        return {"build.sh": "cp /version out/base\nmkdir -p /data\ncat input.txt >>/data/rows\ncp /data/rows out/result"}

    def job_keys(self) -> dict[str, object]:
        volumes = ["data:/data"] if self.variant.hook == "named volume" else []
        return {"container": {"image": self.reference(), "volumes": volumes}}

    def listing_command(self) -> str:
        """The image has no Python, and the artifacts have all that the job makes."""
        return "true"
