"""What a registry and a user get from `make package-libraries`."""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
MODULES = ROOT / "clients/typescript/node_modules"
VERSION = subprocess.check_output([ROOT / "scripts/version.sh"], text=True).strip()
REPOSITORY = "https://forge.example/someone/queen"
WHEEL, NPM = f"queen_jobs-{VERSION}.dist-info", "package"
JOBS, CONNECT, CRON = (f"queen-{name}-{VERSION}" for name in ("jobs", "connect", "cron"))


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    environment = os.environ | {"QUEEN_REPOSITORY": REPOSITORY}
    subprocess.run([ROOT / "scripts/package-libraries.sh", folder], env=environment, check=True)
    for file in list(folder.iterdir()):
        shutil.unpack_archive(file, folder, "zip" if file.suffix == ".whl" else "gztar")
    return folder


def links(text):
    prose = re.sub(r"(?s)```.*?```|`[^`]*`", "code", text)
    return re.findall(r"\]\(([^#)]+)", prose)


@pytest.mark.parametrize("folder", [f"{WHEEL}/licenses", NPM, JOBS, CONNECT, CRON])
def test_each_package_has_the_text_of_the_licence(unpacked, folder):
    assert (unpacked / folder / "LICENSE").read_text() == (ROOT / "LICENSE").read_text()


def test_each_package_names_the_repository(unpacked):
    assert f"\nProject-URL: Repository, {REPOSITORY}\n" in (unpacked / WHEEL / "METADATA").read_text()
    assert json.loads((unpacked / NPM / "package.json").read_text())["repository"]["url"] == f"git+{REPOSITORY}.git"
    for crate in [JOBS, CONNECT, CRON]:
        assert tomllib.loads((unpacked / crate / "Cargo.toml").read_text())["package"]["repository"] == REPOSITORY


def test_links_lead_to_files_of_the_version(unpacked):
    pages = [unpacked / WHEEL / "METADATA", *unpacked.glob("*/*.md")]
    targets = [target for page in pages for target in links(page.read_text())]
    assert [target for target in targets if not target.startswith("https://")] == []
    ours = [target.removeprefix(f"{REPOSITORY}/blob/v{VERSION}/") for target in targets if REPOSITORY in target]
    assert ours
    assert [path for path in ours if not (ROOT / path).exists()] == []


def link_packages(folder, repository):
    command = [sys.executable, ROOT / "scripts/link_packages.py", folder]
    return subprocess.run(command, env=os.environ | {"QUEEN_REPOSITORY": repository}, capture_output=True, text=True)


def test_without_a_repository_a_link_names_its_file(tmp_path):
    shutil.copy(ROOT / "Cargo.toml", tmp_path)
    page = tmp_path / "clients/python/README.md"
    page.parent.mkdir(parents=True)
    unchanged = " [here](#limits) [there](https://forge.example) `jobs[0](x)`\n```python\njobs[0](x)\n```\n"
    page.write_text("[The `job`\nguide](../../docs/guides/jobs.md)" + unchanged)
    assert link_packages(tmp_path, "").returncode == 0
    assert page.read_text() == "The `job`\nguide (`docs/guides/jobs.md` in queen's source)" + unchanged


@pytest.mark.parametrize("repository", ["git@forge.example:a/b", "https://ada:secret@forge.example/a/b"])
def test_the_repository_must_be_a_public_web_address(tmp_path, repository):
    result = link_packages(tmp_path, repository)
    assert result.returncode == 1
    assert "must have the form" in result.stderr


def test_the_types_need_only_what_the_npm_package_declares(unpacked, tmp_path):
    shutil.copytree(unpacked / NPM, tmp_path / "node_modules/queen-jobs")
    manifest = json.loads((unpacked / NPM / "package.json").read_text())
    for name in {"@types/node", *manifest["dependencies"], *manifest["peerDependencies"]}:
        (tmp_path / "node_modules" / name).parent.mkdir(exist_ok=True)
        # A copy, because from a link the compiler would find the types that only the tests install.
        shutil.copytree(MODULES / name, tmp_path / "node_modules" / name)
    (tmp_path / "node_modules/undici-types").symlink_to(MODULES / "undici-types")
    imports = "".join(f'export * as m{n} from "queen-jobs{path[1:]}";\n' for n, path in enumerate(manifest["exports"]))
    files = ["module.mts", "common.cts"]
    for file in files:
        (tmp_path / file).write_text(imports)
    options = "--strict --noEmit --skipLibCheck false --module nodenext --lib es2025 --types node".split()
    subprocess.run([ROOT / "target/node/bin/node", MODULES / ".bin/tsc", *options, *files], cwd=tmp_path, check=True)
