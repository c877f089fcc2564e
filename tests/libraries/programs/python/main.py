"""Uses only what the package documents. tests/libraries/main.rs explains the argument."""

import asyncio
import os
import sys
from pathlib import Path

os.chdir(Path(__file__).parent)
if sys.argv[1] == "check":
    import pytest

    sys.exit(pytest.main([]))
else:
    import exchange

    asyncio.run({"enqueue": exchange.enqueue, "work": exchange.work}[sys.argv[1]]())
