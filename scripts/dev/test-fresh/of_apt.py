"""apt, with a flat archive."""

from email.utils import formatdate
from typing import ClassVar

from archives import Files, pack_tgz
from project import Guard, Project, Shortcut, Step
from registry import sha256

POSTINST = "#!/bin/sh\ncp /opt/app/lib /opt/app/configured\n"


def pack_deb(control: Files, data: Files) -> bytes:
    packed = b"!<arch>\n"
    for name, content in {"debian-binary": b"2.0\n", "control.tar.gz": pack_tgz(control), "data.tar.gz": pack_tgz(data)}.items():
        header = f"{name:16}{0:<12}{0:<6}{0:<6}{100644:<8}{len(content):<10}`\n"
        packed += header.encode() + content + b"\n" * (len(content) % 2)
    return packed


class Apt(Project):
    styles: ClassVar = ["locked", "floating", "floating", "only top is pinned"]
    hooks: ClassVar = ["no hook", "postinst"]
    guards: ClassVar = [Guard.NONE, Guard.NONE, Guard.ADDRESS, Guard.SUBMODULE]
    shortcuts: ClassVar = [Shortcut.SNAPSHOT, Shortcut.RESOLVED_SNAPSHOT]
    installed: ClassVar = ["/opt/app"]

    def publish(self) -> None:
        # An archive withdraws a release by dropping it, which would break a pin.
        listed = [release for release in self.releases if self.variant.is_locked() or not release.is_withdrawn]
        entries = [self.put_package("lib", release.version, release.text()) for release in listed]
        packages = "\n".join([*entries, self.put_package("top", "1.0.0", "top")])
        self.registry.put_index("/Packages", packages)

        checksum = f"{sha256(packages.encode())} {len(packages)} Packages"
        self.registry.put_index("/Release", f"Date: {formatdate(usegmt=True)}\nSHA256:\n {checksum}\n")

    def put_package(self, name: str, version: str, text: str) -> str:
        fields = f"Package: lab-{name}\nVersion: {version}\nArchitecture: all\nMaintainer: Ann\nDescription: {name}\n"
        scripts = {}
        if name == "top":
            fields += "Depends: lab-lib (>= 1)\n"
            scripts = {"./postinst": POSTINST} if self.variant.hook == "postinst" else {}

        package = pack_deb({"./control": fields, **scripts}, {"./opt/": "", "./opt/app/": "", f"./opt/app/{name}": text})
        file = f"lab-{name}_{version}_all.deb"
        self.registry.put_archive(f"/{file}", package)
        return f"{fields}Filename: {file}\nSize: {len(package)}\nSHA256: {sha256(package)}\n"

    def files(self) -> Files:
        return {"lab.list": f"deb [trusted=yes] {self.registry.url} ./\n", "build.sh": "cp /opt/app/lib out/result"}

    def install_steps(self) -> list[Step]:
        pins = {"locked": f"lab-top=1.0.0 lab-lib={self.newest().version}", "only top is pinned": "lab-top=1.0.0"}
        lines = [
            "sudo cp lab.list /etc/apt/sources.list.d/",
            "sudo apt-get update -o Acquire::Retries=0",
            f"sudo apt-get install -y {pins.get(self.variant.style, 'lab-top')}",
        ]
        return [{"run": "\n".join(lines)}]
