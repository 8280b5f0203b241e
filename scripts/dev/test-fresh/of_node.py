"""npm and pnpm, with a registry like npm's."""

import base64
import hashlib
import json
from typing import ClassVar

from archives import Files, below, pack_tgz
from project import Guard, Project, Release, Shortcut, Step

HOOKS = {
    "hook reads a variable": 'echo "${GITHUB_SHA:-none}" >stamp',
    "hook reads a file": 'cp "$INIT_CWD/input.txt" stamp',
}


class Npm(Project):
    styles: ClassVar = ["locked", "locked", "floating"]
    hooks: ClassVar = ["no hook", *HOOKS]
    shortcuts: ClassVar = [Shortcut.SNAPSHOT]
    installed: ClassVar = ["node_modules"]

    def publish(self) -> None:
        libraries = [self.put_version("lib", one, {}, {"index.js": f"module.exports = {one.text()!r}"}) for one in self.releases]
        self.put_package("lib", libraries, self.newest().version)

        fields: dict[str, object] = {"dependencies": {"lib": "^1.0.0"}, "bin": {"top": "top.js"}}
        files = {"top.js": '#!/usr/bin/env node\nconsole.log(require("lib"))\n'}
        if self.variant.hook in HOOKS:
            fields |= {"scripts": {"postinstall": "sh hook.sh"}, "hasInstallScript": True}
            files["hook.sh"] = HOOKS[self.variant.hook]
        self.put_package("top", [self.put_version("top", Release("1.0.0"), fields, files)], "1.0.0")

    def put_version(self, name: str, release: Release, fields: dict[str, object], files: Files) -> dict[str, object]:
        manifest = {"name": name, "version": release.version, **fields}
        archive = pack_tgz(below("package", files | {"package.json": json.dumps(manifest)}))
        path = f"/{name}/-/{name}-{release.version}.tgz"
        self.registry.put_archive(path, archive)

        integrity = f"sha512-{base64.b64encode(hashlib.sha512(archive).digest()).decode()}"
        notice = {"deprecated": "withdrawn"} if release.is_withdrawn else {}
        return {**manifest, **notice, "dist": {"tarball": self.registry.url + path, "integrity": integrity}}

    def put_package(self, name: str, versions: list[dict[str, object]], latest: str) -> None:
        document = {"name": name, "dist-tags": {"latest": latest}, "versions": {one["version"]: one for one in versions}}
        self.registry.put_index(f"/{name}", json.dumps(document), "application/json", max_age=300)

    def files(self) -> Files:
        settings = [f"registry={self.registry.url}/", "fetch-retries=0", "audit=false", "fund=false", "update-notifier=false"]
        if self.registry.token:
            settings.append(f"//{self.registry.address}/:_authToken=${{INDEX_TOKEN}}")
        manifest = {"name": "app", "private": True, "dependencies": {"top": "^1.0.0"}, "pnpm": {"onlyBuiltDependencies": ["top"]}}
        return {
            ".npmrc": "\n".join(settings),
            "package.json": json.dumps(manifest),
            "build.sh": "node_modules/.bin/top >out/result",
        }

    def lock_command(self) -> str:
        return "rm -f package-lock.json; npm install --package-lock-only"

    def install_steps(self) -> list[Step]:
        return [{"run": "npm ci" if self.variant.is_locked() else "npm install"}]


class Pnpm(Npm):
    # pnpm takes no token from the .npmrc of a project.
    guards: ClassVar = [Guard.NONE, Guard.NONE, Guard.ADDRESS, Guard.SUBMODULE]

    def lock_command(self) -> str:
        return "rm -f pnpm-lock.yaml; pnpm install --lockfile-only --store-dir /tmp/store; rm -rf node_modules"

    def install_steps(self) -> list[Step]:
        return [{"run": f"pnpm install --{'' if self.variant.is_locked() else 'no-'}frozen-lockfile"}]
