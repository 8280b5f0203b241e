"""Maven, with a repository like Central. The application's packages are a build extension, which needs no plugin."""

import hashlib
from typing import ClassVar

from archives import Files, pack_zip
from project import Project

BUILD = """\
export MAVEN_OPTS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'
mvn --batch-mode --strict-checksums --global-settings settings.xml --debug validate >maven.log || { tail -n 40 maven.log; exit 1; }
version=$(sed -n 's/.*Included: lab:lib:jar://p' maven.log | head -n 1)
grep -ao 'lib 1[^;]*;' ~/.m2/repository/lab/lib/$version/lib-$version.jar >out/result
"""


def coordinates(name: str, version: str) -> str:
    return f"<groupId>lab</groupId><artifactId>{name}</artifactId><version>{version}</version>"


def pom(name: str, version: str, more: str = "") -> str:
    return f"<project><modelVersion>4.0.0</modelVersion>{coordinates(name, version)}{more}</project>"


class Maven(Project):
    stage: ClassVar = "all"

    def publish(self) -> None:
        for release in self.releases:
            self.put_artifact("lib", release.version, release.text(), "")
        needs = f"<dependencies><dependency>{coordinates('lib', '[1,2)')}</dependency></dependencies>"
        self.put_artifact("top", "1.0.0", "top", needs)

        versions = "".join(f"<version>{release.version}</version>" for release in self.releases if not release.is_withdrawn)
        listing = f"<metadata><versioning><versions>{versions}</versions></versioning></metadata>"
        self.registry.put_index("/lab/lib/maven-metadata.xml", listing)
        self.put_checksum("/lab/lib/maven-metadata.xml", listing.encode())

    def put_artifact(self, name: str, version: str, text: str, more: str) -> None:
        for ending, content in {"pom": pom(name, version, more).encode(), "jar": pack_zip({"text": text})}.items():
            path = f"/lab/{name}/{version}/{name}-{version}.{ending}"
            self.registry.put_archive(path, content)
            self.put_checksum(path, content)

    def put_checksum(self, path: str, content: bytes) -> None:
        self.registry.put_index(f"{path}.sha1", hashlib.sha1(content).hexdigest())

    def files(self) -> Files:
        extension = coordinates("lib", self.newest().version) if self.variant.is_locked() else coordinates("top", "1.0.0")
        build = f"<packaging>pom</packaging><build><extensions><extension>{extension}</extension></extensions></build>"
        mirror = f"<mirror><id>lab</id><mirrorOf>*</mirrorOf><url>{self.registry.url}</url></mirror>"
        server = "<server><id>lab</id><username>ci</username><password>${env.INDEX_TOKEN}</password></server>"
        return {
            "pom.xml": pom("app", "1.0.0", build),
            "settings.xml": f"<settings><mirrors>{mirror}</mirrors><servers>{server}</servers></settings>",
            "build.sh": BUILD,
        }
