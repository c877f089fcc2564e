"""Writes the API pages of the three libraries from their docstrings."""

import json
import re
import shutil
import subprocess
from pathlib import Path

PYTHON_MODULES = ["", ".django", ".hooks", ".testing", ".opentelemetry", ".sentry"]
RUST_START = "api/rust/queen_jobs/index.html"
JOB_DECORATOR = """::: queen_jobs.job.job
    options: {show_root_heading: true, show_root_full_path: false}

"""
"""The module `job` hides the function of the same name from mkdocstrings."""


def write_python(folder: Path) -> list[Path]:
    """Write a page for each public module, which mkdocstrings fills during the build."""
    folder.mkdir(parents=True)
    pages = []
    for suffix in PYTHON_MODULES:
        module = f"queen_jobs{suffix}"
        page = folder / f"{module}.md"
        page.write_text(f"# {module}\n\n::: {module}\n\n" + ("" if suffix else JOB_DECORATOR))
        pages.append(page)
    return pages


def write_typescript(folder: Path) -> list[Path]:
    """Write Markdown, so that the site's search covers these pages."""
    subprocess.run(["node_modules/.bin/typedoc", "--out", folder], cwd=Path(__file__).parent, check=True)
    return sorted(folder.glob("*.md"))


def write_rust(folder: Path) -> None:
    """Write rustdoc's pages, which have their own search."""
    subprocess.run(["cargo", "doc", "--locked", "--no-deps", "--all-features", "-p", "queen-jobs"], check=True)
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"]))
    shutil.copytree(Path(metadata["target_directory"]) / "doc", folder)
    # The first page is the crate's README, whose links lead to Markdown files of the repository.
    start = folder / "queen_jobs/index.html"
    start.write_text(re.sub(r'href="(\.\./\.\./[^"#]+)\.md', link_to_site, start.read_text()))


def link_to_site(link: re.Match[str]) -> str:
    return f'href="../{link[1].replace("README", "index")}.html'
