"""Writes measured figures into BENCHMARKS.md."""

import re
import subprocess
import sys
import time
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "BENCHMARKS.md"


def origin_of(tanist):
    """Returns the commit of the program and today's date. Call it before a long measurement, because it can fail."""
    version = subprocess.run([tanist, "--version"], stdout=subprocess.PIPE, text=True, check=True).stdout
    commit = re.search(r"[0-9a-f]{8}", version)
    if not commit:
        sys.exit(f"`{tanist} --version` prints no commit: build the program in a git checkout")
    return {"commit": commit[0], "date": time.strftime("%Y-%m-%d", time.gmtime())}


def replace_section(name, text, origin, command="make simulate"):
    text += f"\nMeasured at commit {origin['commit']} ({origin['date']})."
    begin, end = f"<!-- {name}: written by {command} -->", f"<!-- end of {name} -->"
    before, rest = PAGE.read_text(encoding="utf-8").split(begin)
    PAGE.write_text(f"{before}{begin}\n\n{text}\n{end}{rest.split(end)[1]}", encoding="utf-8")
