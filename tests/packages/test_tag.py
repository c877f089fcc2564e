"""The workflow for releases accepts only the tag that `cargo xtask release` makes."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize(
    ("version", "tag", "error"),
    [("0.2.0", "v0.2.0", ""), ("0.2.0", "v0.1.0", "whose tag is v0.2.0"), ("99.0.0", "v99.0.0", "is not released")],
)
def test_a_tag_must_be_that_of_a_released_version(tmp_path, version, tag, error):
    for file in ["scripts/version.sh", "sql/released.sha256"]:
        (tmp_path / file).parent.mkdir()
        shutil.copy(ROOT / file, tmp_path / file)
    (tmp_path / "Cargo.toml").write_text(f'[workspace.package]\nversion = "{version}"\n')
    result = subprocess.run([tmp_path / "scripts/version.sh", tag], capture_output=True, text=True)
    assert (result.returncode, result.stdout) == ((1, "") if error else (0, f"{version}\n"))
    assert error in result.stderr
