"""The sidecar's build runs beside the extension's, and never outlives its script."""

import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
# The first build of the sidecar holds a lock until it is ended. The installer waits until that build has begun.
SCRIPT = """
set -euo pipefail
root=$1 profile=quick sidecar_profile=dev CARGO=true CARGO_TARGET_DIR=. PG_CONFIG=unused
unset QUEEN_STEP_LIST
source "$root/scripts/build.sh"
build_sidecar() {
    if [ -e begun ]; then chrt --pid $BASHPID >second; return; fi
    flock lock sh -c 'chrt --pid $$ >first; touch begun; sleep 120'
}
install_extension
finish_sidecar
"""


@pytest.mark.parametrize("status", [0, 1])
def test_the_build_in_idle_time_ends_with_the_extensions_and_continues_if_that_has_worked(tmp_path, status):
    installer = tmp_path / "debug/xtask"
    installer.parent.mkdir()
    installer.write_text(f"#!/bin/sh\ntimeout 50 sh -c 'until [ -e begun ]; do sleep 0.1; done'\nexit {status}\n")
    installer.chmod(0o755)
    assert subprocess.run(["bash", "-c", SCRIPT, "-", ROOT], cwd=tmp_path, timeout=60, check=False).returncode == status
    subprocess.run(["flock", "--timeout=30", tmp_path / "lock", "true"], check=True)
    assert "SCHED_IDLE" in (tmp_path / "first").read_text()
    assert ["SCHED_IDLE" in file.read_text() for file in tmp_path.glob("second")] == ([] if status else [False])
