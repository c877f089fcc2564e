"""Finds or builds the extension, the sidecar and the programs of the last release."""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PG_CONFIG = os.environ.get("PG_CONFIG") or subprocess.check_output([ROOT / "scripts/pg-config.sh"], text=True).strip()
RELEASE = re.findall(r"/queen--(.+)\.sql", (ROOT / "sql/released.sha256").read_text())[-1]
LANGUAGES = {"python": "main.py", "typescript": "main.ts", "rust": "main.rs"}


@dataclass(frozen=True)
class Build:
    """A version of the extension, with its sidecar."""

    destdir: Path
    """The folder below which its files have the paths of PG_CONFIG."""
    sidecar: Path


def postgres_folder(kind: str) -> Path:
    """Return a folder of PG_CONFIG, such as `bindir`, without its leading slash."""
    return Path(subprocess.check_output([PG_CONFIG, f"--{kind}"], text=True).strip()).relative_to("/")


def current_build() -> Build:
    """Return what is installed, and the sidecar of the tests."""
    return Build(Path("/"), Path(os.environ.get("QUEEN_NEW_SIDECAR", ROOT / "target/debug/queen")).resolve())


def released_build() -> Build:
    """Build the last release from git, unless the variables name a finished build."""
    if "QUEEN_OLD_DESTDIR" in os.environ:
        return Build(Path(os.environ["QUEEN_OLD_DESTDIR"]).resolve(), Path(os.environ["QUEEN_OLD_SIDECAR"]).resolve())
    folder = ROOT / "target/live-upgrade" / RELEASE
    build = Build(folder / "destdir", folder / "target/debug/queen")
    if not (folder / "Cargo.toml").exists():
        folder.mkdir(parents=True, exist_ok=True)
        archive = subprocess.check_output(["git", "archive", released_commit()], cwd=ROOT)
        subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
    environment = os.environ | {"DESTDIR": str(build.destdir), "CARGO_TARGET_DIR": str(folder / "target")}
    for arguments in (["xtask", "install", PG_CONFIG, "quick"], ["build", "--locked", "-p", "queen-sidecar"]):
        subprocess.run([os.environ.get("CARGO", "cargo"), *arguments], cwd=folder, env=environment, check=True)
    return build


def released_commit() -> str:
    """Return the last commit that has the release's version. A clone may lack its tag."""
    line = '^version = "' + RELEASE.replace(".", r"\.") + '"$'
    search = ["git", "log", "-1", "--format=%P", "--first-parent", f"-G{line}", "--", "Cargo.toml"]
    parents = subprocess.check_output(search, cwd=ROOT, text=True).split()
    if not parents:
        sys.exit(f"the history of this clone lacks the release {RELEASE}: run git fetch --unshallow")
    return parents[0]


def released_programs(folder: Path) -> dict[str, Path]:
    """Build the program of each language with the frozen libraries of the last release."""
    for language, source in LANGUAGES.items():
        (folder / language).mkdir()
        arguments = [RELEASE, Path(__file__).parent / "programs" / source, folder / language]
        subprocess.run([sys.executable, ROOT / "tests/common/build_with_library.py", *arguments], check=True)
    return {language: folder / language / "program" for language in LANGUAGES}
