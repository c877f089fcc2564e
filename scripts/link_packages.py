"""Prepares the libraries in a copy of the source for registries, where relative links are dead: link_packages.py COPY

With QUEEN_REPOSITORY, their manifests name it, and links lead to the version's tag there. Without, a link becomes text
that names the file.
"""

import json
import os
import posixpath
import re
import sys
import tomllib
from pathlib import Path

CRATES = ["crates/queen-connect", "crates/queen-cron", "crates/queen-jobs"]
CODE_OR_RELATIVE_LINK = re.compile(r"(?s:```.*?```)|`[^`]*`|\[([^][]+)\]\((?!#|\w+:)([^)\s]+)\)")


def with_outside_links(text: str, folder: str, base: str) -> str:
    def replace(match: re.Match[str]) -> str:
        if not match[2]:
            return match[0]
        target = posixpath.normpath(f"{folder}/{match[2]}")
        return f"[{match[1]}]({base}/{target})" if base else f"{match[1]} (`{target}` in queen's source)"

    return CODE_OR_RELATIVE_LINK.sub(replace, text)


def name_repository(root: Path, repository: str) -> None:
    for crate in CRATES:
        file = root / crate / "Cargo.toml"
        file.write_text(file.read_text().replace("[package]\n", f'[package]\nrepository = "{repository}"\n'))
    file = root / "clients/python/pyproject.toml"
    file.write_text(f'{file.read_text()}\n[project.urls]\nRepository = "{repository}"\n')
    file = root / "clients/typescript/package.json"
    source = {"type": "git", "url": f"git+{repository}.git", "directory": "clients/typescript"}
    file.write_text(json.dumps(json.loads(file.read_text()) | {"repository": source}, indent=2) + "\n")


def main(root: Path) -> None:
    repository = os.environ.get("QUEEN_REPOSITORY", "").rstrip("/").removesuffix(".git")
    if repository:
        if not re.fullmatch(r"https://[\w.:-]+/[\w./~-]+", repository):
            sys.exit("QUEEN_REPOSITORY must have the form https://HOST/OWNER/NAME, without a login")
        name_repository(root, repository)
    version = tomllib.loads((root / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    base = repository and f"{repository}/blob/v{version}"
    for folder in ["clients/python", "clients/typescript", *CRATES]:
        for page in (root / folder).glob("*.md"):
            page.write_text(with_outside_links(page.read_text(), folder, base))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
