"""A session that never calls queen pays next to nothing for its hooks."""

import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from benches.host import INSTALLED, instructions_of_other_statements


def test_preloading_adds_under_2_percent_to_the_instructions_of_a_statement():
    pg_config = os.environ.get("PG_CONFIG", INSTALLED / "pg_config")
    programs = Path(subprocess.check_output([pg_config, "--bindir"], text=True).strip())
    counts = instructions_of_other_statements(programs)
    assert counts["plain"]["SELECT 1"] < counts["preloaded"]["SELECT 1"] < 1.02 * counts["plain"]["SELECT 1"]
