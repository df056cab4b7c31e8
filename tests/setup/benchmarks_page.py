"""Writes measured figures into BENCHMARKS.md."""

from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "BENCHMARKS.md"


def replace_section(name, text):
    begin, end = f"<!-- {name}: written by make simulate -->", f"<!-- end of {name} -->"
    before, rest = PAGE.read_text(encoding="utf-8").split(begin)
    PAGE.write_text(f"{before}{begin}\n\n{text}\n{end}{rest.split(end)[1]}", encoding="utf-8")
