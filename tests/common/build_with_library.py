"""Builds a program with the library for jobs of a release, as FOLDER/program. `libraries.rs` calls this.

    build_with_library.py RELEASE SOURCE FOLDER

RELEASE is a folder of tests/releases, or `current`. SOURCE is the program's main file in Python, Rust or TypeScript. An old
library gets the dependencies that today's tests have, because compiling its own would take minutes.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NODE = ROOT / "target/node/bin/node"


def write_starter(folder: Path, command: list[str | Path]) -> None:
    (folder / "program").write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
    (folder / "program").chmod(0o755)


def build_python(libraries: Path, source: Path, folder: Path) -> None:
    variables = [f"PYTHONPATH={libraries}/clients/python/src", "PYTHONDONTWRITEBYTECODE=1"]
    write_starter(folder, ["env", *variables, sys.executable, source])


def build_typescript(libraries: Path, source: Path, folder: Path) -> None:
    """Compile the package, and check the types of the program against its declarations."""
    installed = ROOT / "clients/typescript/node_modules"
    package, project = folder / "project/node_modules/queen-jobs", folder / "project"
    shutil.copytree(source.parent, project)
    shutil.copytree(libraries / "clients/typescript/src", package / "src")
    for name in ("package.json", "tsconfig.json"):
        shutil.copy(libraries / "clients/typescript" / name, package)
    (folder / "node_modules").symlink_to(installed)
    for part in (package, project):
        subprocess.run([NODE, installed / ".bin/tsc", "--project", part], check=True)
    write_starter(folder, [NODE, project / source.with_suffix(".js").name])


def compiled_crates() -> list[dict]:
    """Return cargo's description of each crate that the tests use. After `make test` has built them, this compiles nothing."""
    script = 'source scripts/test-layers.sh; "$cargo" build "${packages[@]}" --test libraries --message-format=json-render-diagnostics'
    # Cargo sets these for a test. Build scripts that watch them would run again.
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("CARGO_PKG_", "CARGO_MANIFEST_"))}
    output = subprocess.check_output(["bash", "-c", script], cwd=ROOT, env=environment, text=True)
    return [crate for crate in map(json.loads, output.splitlines()) if crate["reason"] == "compiler-artifact"]


def compatible_part(version: str) -> list[str]:
    numbers = version.lstrip("=^").split(".")
    return numbers[:2] if numbers[0] == "0" else numbers[:1]


def find_crate(crates: list[dict], name: str, version: str) -> Path:
    found = [
        Path(crate["filenames"][0])
        for crate in crates
        if crate["target"]["name"] == name.replace("-", "_")
        and crate["target"]["kind"] in (["lib"], ["proc-macro"])
        and compatible_part(crate["package_id"].split("#")[-1].split("@")[-1]) == compatible_part(version)
    ]
    if len(found) > 1:
        # Macros have copies of their own, which cargo describes alike. A crate's file names the hashes of those that it uses.
        [library] = [Path(crate["filenames"][0]) for crate in crates if crate["target"]["name"] == "queen_jobs"]
        content = library.read_bytes()
        found = [file for file in found if file.stem.split("-")[-1].encode() in content]
    if len(found) != 1:
        sys.exit(
            f"this library needs {name} {version}, but the tests use {len(found)} such crates: see docs/internals/test-runs.md#libraries-of-the-last-release"
        )
    return found[0]


def build_rust(libraries: Path, source: Path, folder: Path) -> None:
    """Compile the crates with all features. The program may use them, their dependencies and tracing-subscriber."""
    workspace = tomllib.loads((libraries / "Cargo.toml").read_text())["workspace"]
    version, edition = workspace["package"]["version"], workspace["package"]["edition"]
    crates, files = compiled_crates(), {}
    compiled_folders = {Path(file).parent for crate in crates for file in crate["filenames"]}

    def rustc(*arguments: str | Path) -> None:
        externs = [f"--extern={name.replace('-', '_')}={file}" for name, file in files.items()]
        folders = [f"-Ldependency={parent}" for parent in {folder, *compiled_folders}]
        # The macros of queuey look for their crate in a manifest.
        environment = {**os.environ, "CARGO_PKG_VERSION": version, "CARGO_MANIFEST_DIR": str(ROOT / "tests/libraries")}
        options = [f"--edition={edition}", "--cap-lints=allow", "-Cstrip=debuginfo", *externs, *folders]
        subprocess.run(["rustc", *options, *arguments], cwd=ROOT, env=environment, check=True)

    for name in ("queen-connect", "queen-cron", "queen-jobs"):
        crate = libraries / "crates" / name
        if not crate.exists():
            continue
        manifest = tomllib.loads((crate / "Cargo.toml").read_text())
        for dependency, wanted in manifest["dependencies"].items():
            if isinstance(wanted, dict) and wanted.get("workspace"):
                wanted = workspace["dependencies"][dependency]
            if dependency not in files:
                files[dependency] = find_crate(
                    crates, dependency, wanted if isinstance(wanted, str) else wanted["version"]
                )
        if libraries == ROOT:
            files[name] = find_crate(crates, name, version)
        else:
            features = [f'--cfg=feature="{feature}"' for feature in manifest.get("features", {})]
            crate_name = name.replace("-", "_")
            rustc(crate / "src/lib.rs", "--crate-type=rlib", "--crate-name", crate_name, "--out-dir", folder, *features)
            files[name] = folder / f"lib{crate_name}.rlib"
    files["tracing-subscriber"] = find_crate(crates, "tracing-subscriber", "0.3")
    rustc(source, "-o", folder / "program")


def main(release: str, source: Path, folder: Path) -> None:
    libraries = ROOT
    if release != "current":
        libraries = folder / "libraries"
        libraries.mkdir()
        subprocess.run(
            ["tar", "-xzf", ROOT / "tests/releases" / release / "libraries.tar.gz", "-C", libraries], check=True
        )
    {".py": build_python, ".rs": build_rust, ".ts": build_typescript}[source.suffix](libraries, source, folder)


if __name__ == "__main__":
    try:
        main(sys.argv[1], Path(sys.argv[2]).resolve(), Path(sys.argv[3]).resolve())
    except subprocess.CalledProcessError as error:
        sys.exit(f"{error.cmd[0]} has failed with status {error.returncode}")
