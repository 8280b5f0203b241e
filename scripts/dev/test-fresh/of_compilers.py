"""Cargo with a sparse index like that of crates.io, Go with a module proxy, and GCC."""

import json
from typing import ClassVar

from archives import Files, below, pack_tgz, pack_zip
from project import Guard, Project, Release, Shortcut, Step
from registry import sha256

BUILD_SCRIPT = 'fn main() { println!("cargo:rustc-env=STAMP={}", std::env::var("GITHUB_SHA").unwrap_or_default()); }'
MACRO = """
#[proc_macro]
pub fn read(_: proc_macro::TokenStream) -> proc_macro::TokenStream {
    let path = std::env::var("GITHUB_WORKSPACE").unwrap() + "/input.txt";
    format!("{:?}", std::fs::read_to_string(path).unwrap()).parse().unwrap()
}
"""
STAMPS = {"hook reads a variable": 'env!("STAMP")', "macro reads a file": "reader::read!()"}


def crate_manifest(name: str, version: str, needs: list[str]) -> str:
    kind = "[lib]\nproc-macro = true\n" if name == "reader" else ""
    dependencies = "".join(f'{need} = "1"\n' for need in needs)
    return f'[package]\nname = "{name}"\nversion = "{version}"\nedition = "2021"\n{kind}[dependencies]\n{dependencies}'


class Cargo(Project):
    styles: ClassVar = ["locked", "floating", "locked", "floating without a fetch"]
    hooks: ClassVar = ["no hook", *STAMPS]
    stage: ClassVar = "all"
    shortcuts: ClassVar = [Shortcut.SNAPSHOT, Shortcut.COMPILERS, Shortcut.DOWNLOADS]

    def publish(self) -> None:
        settings = {"dl": f"{self.registry.url}/crates", "auth-required": bool(self.registry.token)}
        self.registry.put_index("/config.json", json.dumps(settings))
        entries = [self.put_crate("lib", one, [], {"src/lib.rs": f'pub const TEXT: &str = "{one.text()}";'}) for one in self.releases]
        self.registry.put_index("/3/l/lib", "\n".join(entries), max_age=600)
        self.registry.put_index("/re/ad/reader", self.put_crate("reader", Release("1.0.0"), [], {"src/lib.rs": MACRO}), max_age=600)

        hook = self.variant.hook
        files = {"src/lib.rs": f"""pub fn text() -> String {{ [lib::TEXT, {STAMPS.get(hook, '""')}].concat() }}"""}
        if hook == "hook reads a variable":
            files["build.rs"] = BUILD_SCRIPT
        needs = ["lib", "reader"] if hook == "macro reads a file" else ["lib"]
        self.registry.put_index("/3/t/top", self.put_crate("top", Release("1.0.0"), needs, files), max_age=600)

    def put_crate(self, name: str, release: Release, needs: list[str], files: Files) -> str:
        """Returns its line in the index."""
        version = release.version
        crate = pack_tgz(below(f"{name}-{version}", files | {"Cargo.toml": crate_manifest(name, version, needs)}))
        self.registry.put_archive(f"/crates/{name}/{version}/download", crate)

        usual = {"req": "^1", "features": [], "optional": False, "default_features": True, "kind": "normal"}
        entry = {"name": name, "vers": version, "cksum": sha256(crate), "features": {}, "yanked": release.is_withdrawn}
        return json.dumps(entry | {"deps": [{"name": need, **usual} for need in needs]})

    def files(self) -> Files:
        settings = [
            'source.crates-io.replace-with = "lab"',
            f'registries.lab = {{ index = "sparse+{self.registry.url}/", credential-provider = "cargo:token" }}',
            "net.retry = 0",
        ]
        return {
            ".cargo/config.toml": "\n".join(settings),
            "Cargo.toml": crate_manifest("app", "1.0.0", ["top"]),
            "src/main.rs": 'fn main() { println!("{}", top::text()); }',
            "build.sh": f"cargo run {'--locked' if self.variant.is_locked() else ''} >out/result",
        }

    def variables(self, token: str) -> dict[str, str]:
        return {"CARGO_REGISTRIES_LAB_TOKEN": token} if token else {}

    def lock_command(self) -> str:
        return "cargo generate-lockfile"

    def install_steps(self) -> list[Step]:
        steps: dict[str, list[Step]] = {"locked": [{"run": "cargo fetch --locked"}], "floating": [{"run": "cargo fetch"}]}
        return steps.get(self.variant.style, [])


class Go(Project):
    """Builds a library without imports, because Go's own packages take long to compile."""

    styles: ClassVar = ["locked", "floating", "locked", "floating in the build"]
    # Go sends no password over HTTP.
    guards: ClassVar = [Guard.NONE, Guard.NONE, Guard.ADDRESS, Guard.SUBMODULE]
    stage: ClassVar = "all"
    shortcuts: ClassVar = [Shortcut.SNAPSHOT, Shortcut.COMPILERS, Shortcut.DOWNLOADS]

    def publish(self) -> None:
        versions = []
        for release in self.releases:
            versions.append(self.put_module(release.version, release, []))

        # Only a later release can retract one. This one also retracts itself.
        retracted = [release.version for release in self.releases if release.is_withdrawn]
        if retracted:
            notice = f"1.{len(self.releases) - 1}.{len(retracted)}"
            versions.append(self.put_module(notice, self.newest(), [*retracted, notice]))
        self.registry.put_index("/example.test/lib/@v/list", "\n".join(versions), max_age=60)

    def put_module(self, number: str, release: Release, retracted: list[str]) -> str:
        version = f"v{number}"
        definition = "module example.test/lib\ngo 1.21\n" + "".join(f"retract v{one}\n" for one in retracted)
        files = {"go.mod": definition, "lib.go": f'package lib\nconst Text = "{release.text()}"\n'}

        path = f"/example.test/lib/@v/{version}"
        self.registry.put_index(f"{path}.info", json.dumps({"Version": version, "Time": "2020-01-01T00:00:00Z"}), max_age=10800)
        self.registry.put_index(f"{path}.mod", definition, max_age=10800)
        self.registry.put_archive(f"{path}.zip", pack_zip(below(f"example.test/lib@{version}", files)))
        return version

    def files(self) -> Files:
        update = "go get example.test/lib@latest\n" if self.variant.style == "floating in the build" else ""
        return {
            "go.mod": "module example.test/app\ngo 1.21\n",
            "go.sum": "",
            "app.go": 'package app\nimport "example.test/lib"\nvar Text = lib.Text\n',
            "build.sh": f"{update}go build -o out/app.a .\ngrep -ao 'lib 1[^;]*;' out/app.a >out/result",
        }

    def variables(self, token: str) -> dict[str, str]:
        return {"GOPROXY": self.registry.url, "GOSUMDB": "off", "GOTOOLCHAIN": "local"}

    def lock_command(self) -> str:
        return "go mod tidy"

    def install_steps(self) -> list[Step]:
        commands = {"locked": "go mod download", "floating": "go get example.test/lib@latest"}
        return [{"run": commands[self.variant.style]}] if self.variant.style in commands else []


class Gcc(Project):
    styles: ClassVar = ["floating"]
    hooks: ClassVar = ["no hook", "assembly includes a file", "compiler writes a report"]
    guards: ClassVar = [Guard.NONE]
    stage: ClassVar = "all"
    shortcuts: ClassVar = [Shortcut.COMPILERS]

    def publish(self) -> None:
        self.registry.put_latest("/lib.h", f'#define TEXT "{self.newest().text()}"\n')

    def files(self) -> Files:
        extras = {
            "assembly includes a file": "echo \".ascii \\\"$(cat input.txt)\\\"\" >input.inc\ngcc -c data.s -o out/data.o",
            "compiler writes a report": "gcc -O2 -fopt-info-all=out/report.txt -c main.c -o out/optimized.o",
        }
        lines = [f"curl -fsSO {self.registry.url}/lib.h", "gcc -c main.c", "gcc main.o -o out/app", "out/app >out/result"]
        return {
            "main.c": '#include "lib.h"\nint puts(const char *);\nint main(void) { return puts(TEXT) < 0; }\n',
            "data.s": '.data\n.include "input.inc"\n',
            "build.sh": "\n".join([*lines, extras.get(self.variant.hook, "")]),
        }
