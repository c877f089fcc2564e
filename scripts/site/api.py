"""Writes the API pages of the three libraries from their docstrings."""

import ast
import json
import re
import shutil
import subprocess
from pathlib import Path

RUST_START = "api/rust/queen_jobs/index.html"

PYTHON_SOURCE = Path(__file__).parents[2] / "clients/python/src"
PYTHON_MODULES = {
    "queen_jobs": "",
    "queen_jobs.django": "",
    "queen_jobs.hooks": "",
    "queen_jobs.testing": "capture Jobs CapturedJob CapturedEvent deliver adeliver use_transaction",
    "queen_jobs.opentelemetry": "instrument uninstrument",
    "queen_jobs.sentry": "instrument uninstrument",
}
"""The public modules, with their public names unless they have `__all__`."""

PYTHON_MEMBERS = {
    "Backend": "get_result",
    "Context": "job_type payload job_id queue group key attempt max_attempts is_last_attempt retry deferrals age "
    "correlation_id headers should_stop has_timed_out is_completed batch is_batch idempotency_key scheduled_for "
    "flow_id flow_counts progress complete first_time note",
    "Job": "__call__ enqueue enqueue_many with_options add_cron open_flow with_flow_options result wait",
    "Jobs": "connection async_connection events run arun",
    "Worker": "run run_until declare",
}
"""The public members of the classes that also have members for the library's own use."""


def exported_names(module: str) -> list[str]:
    """Return a module's `__all__` without importing it."""
    path = PYTHON_SOURCE / module.replace(".", "/")
    source = ast.parse((path / "__init__.py" if path.is_dir() else path.with_suffix(".py")).read_bytes())
    assignments = {ast.unparse(one.targets[0]): one.value for one in source.body if isinstance(one, ast.Assign)}
    return [name for name in ast.literal_eval(assignments["__all__"]) if f"{module}.{name}" not in PYTHON_MODULES]


def python_section(module: str, name: str) -> str:
    options: dict[str, object] = {"show_root_heading": True, "show_root_full_path": False}
    if name in PYTHON_MEMBERS:
        options["members"] = PYTHON_MEMBERS[name].split()
    # The module `job` hides the function of the same name from mkdocstrings.
    return f"::: {module}.{'job.job' if name == 'job' else name}\n    options: {json.dumps(options)}\n\n"


def write_python(folder: Path) -> list[Path]:
    """Write a page for each public module, which mkdocstrings fills during the build."""
    folder.mkdir(parents=True)
    pages = []
    for module, names in PYTHON_MODULES.items():
        sections = "".join(python_section(module, name) for name in names.split() or exported_names(module))
        page = folder / f"{module}.md"
        page.write_text(f"# {module}\n\n::: {module}\n    options: {{members: false}}\n\n{sections}")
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
