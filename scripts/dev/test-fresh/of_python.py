"""pip and uv, with an index like PyPI's."""

import json
from functools import cached_property
from typing import ClassVar

from archives import Files, below, pack_tgz, pack_zip
from harness.repository import Repository
from project import Project, Release, Shortcut, Step
from registry import sha256

# What a build of `lib` from its sources adds to the module.
HOOKS = {"built from source": '""', "hook reads a variable": 'os.environ.get("GITHUB_SHA", "none")'}
BUILD_SYSTEM = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
BACKEND = """\
import os, zipfile
def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    files = {files!r}
    files["lib.py"] += "STAMP = %r" % {stamp}
    with zipfile.ZipFile(os.path.join(wheel_directory, {name!r}), "w") as wheel:
        for path, text in files.items():
            wheel.writestr(zipfile.ZipInfo(path), text)
    return {name!r}
"""
REPORT = "-B -c 'import top; print(top.TEXT)' >out/result"


def wheel_name(name: str, version: str) -> str:
    return f"{name}-{version}-py3-none-any.whl"


def metadata(name: str, version: str) -> str:
    needs = "Requires-Dist: lib>=1\n" if name == "top" else ""
    return f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}"


def wheel_files(name: str, version: str, source: str) -> Files:
    folder = f"{name}-{version}.dist-info"
    files = {
        f"{name}.py": source,
        f"{folder}/METADATA": metadata(name, version),
        f"{folder}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{folder}/RECORD": "",
    }
    return files | {f"{folder}/RECORD": "".join(f"{path},,\n" for path in files)}


def library_files(release: Release) -> Files:
    return wheel_files("lib", release.version, f"TEXT = {release.text()!r}\n")


class PythonProject(Project):
    hooks: ClassVar = ["no hook", "no hook", *HOOKS]

    @cached_property
    def sources(self) -> Repository:
        return Repository(self.lab, self.lab.forge, f"{self.owner}/lib")

    def publish(self) -> None:
        top = pack_zip(wheel_files("top", "1.0.0", "from lib import TEXT\n"))
        self.put_page("top", [self.put_file(wheel_name("top", "1.0.0"), top, False)])
        self.put_page("lib", [self.put_library(release) for release in self.releases])

        if self.variant.style == "git tag":
            for path, text in self.source_files(self.newest()).items():
                self.sources.write(path, text)
            self.sources.git("tag", "--force", "v1", self.sources.commit_all())

    def source_files(self, release: Release) -> Files:
        stamp = HOOKS.get(self.variant.hook, '""')
        backend = BACKEND.format(files=library_files(release), stamp=stamp, name=wheel_name("lib", release.version))
        return {"pyproject.toml": BUILD_SYSTEM, "backend.py": backend, "PKG-INFO": metadata("lib", release.version)}

    def put_library(self, release: Release) -> dict[str, object]:
        if self.variant.hook not in HOOKS:
            return self.put_file(wheel_name("lib", release.version), pack_zip(library_files(release)), release.is_withdrawn)
        folder = f"lib-{release.version}"
        return self.put_file(f"{folder}.tar.gz", pack_tgz(below(folder, self.source_files(release))), release.is_withdrawn)

    def put_file(self, name: str, content: bytes, is_yanked: bool) -> dict[str, object]:
        self.registry.put_archive(f"/files/{name}", content)
        return {"filename": name, "url": f"/files/{name}", "hashes": {"sha256": sha256(content)}, "yanked": is_yanked}

    def put_page(self, name: str, files: list[dict[str, object]]) -> None:
        page = json.dumps({"meta": {"api-version": "1.0"}, "name": name, "files": files})
        self.registry.put_index(f"/simple/{name}/", page, "application/vnd.pypi.simple.v1+json", max_age=600)

    def requirements(self) -> list[str]:
        return {
            "locked": ["top==1.0.0", f"lib=={self.newest().version}"],
            "only top is pinned": ["top==1.0.0"],
            "git tag": ["top==1.0.0", f"lib @ git+{self.lab.forge.url}/{self.owner}/lib@v1"],
        }.get(self.variant.style, ["top"])


class Pip(PythonProject):
    styles: ClassVar = ["locked", "locked", "floating", "floating", "upgrade", "only top is pinned", "git tag"]
    shortcuts: ClassVar = [Shortcut.SNAPSHOT, Shortcut.RESOLVED_SNAPSHOT]
    installed: ClassVar = ["~/.local/lib"]

    def files(self) -> Files:
        return {"requirements.txt": "\n".join(self.requirements()), "build.sh": f"python3 {REPORT}"}

    def variables(self, token: str) -> dict[str, str]:
        login = f"ci:{token}@" if token else ""
        return {
            "PIP_INDEX_URL": f"http://{login}{self.registry.address}/simple",
            # Without this, pip would neither use nor cache what comes over HTTP.
            "PIP_TRUSTED_HOST": self.registry.address,
            "PIP_BREAK_SYSTEM_PACKAGES": "1",
            "PIP_DISABLE_PIP_VERSION_CHECK": "1",
            "PIP_RETRIES": "0",
        }

    def install_steps(self) -> list[Step]:
        return [{"run": f"pip install {'--upgrade ' if self.variant.style == 'upgrade' else ''}-r requirements.txt"}]


class Uv(PythonProject):
    styles: ClassVar = ["locked", "locked", "floating", "uv pip", "git tag"]
    shortcuts: ClassVar = [Shortcut.SNAPSHOT]
    installed: ClassVar = [".venv"]

    def files(self) -> Files:
        needs = ["top"] if self.variant.is_locked() else self.requirements()
        lines = [
            f'[project]\nname = "app"\nversion = "1.0"\nrequires-python = ">=3.11"\ndependencies = {json.dumps(needs)}',
            f'[[tool.uv.index]]\nname = "lab"\nurl = "{self.registry.url}/simple"\ndefault = true',
        ]
        return {"pyproject.toml": "\n".join(lines), "build.sh": f".venv/bin/python {REPORT}"}

    def variables(self, token: str) -> dict[str, str]:
        login = {"UV_INDEX_LAB_USERNAME": "ci", "UV_INDEX_LAB_PASSWORD": token} if token else {}
        return {"UV_PYTHON_DOWNLOADS": "never", "UV_HTTP_RETRIES": "0", **login}

    def lock_command(self) -> str:
        return "rm -f uv.lock; uv lock"

    def install_steps(self) -> list[Step]:
        commands = {"locked": "uv sync --locked", "uv pip": "uv venv\nuv pip install top"}
        return [{"run": commands.get(self.variant.style, "uv sync")}]
