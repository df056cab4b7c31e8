#!/usr/bin/env python3
"""Verifies an exported audit log of Tanist. Needs only Python 3 and shares no code with Tanist.

The file is UTF-8. Each line ends with a newline and is canonical JSON: keys sorted by code point, no spaces, only
integers, and no escapes except those that JSON requires. The first line is the header:
    {"after":{"hash":H,"index":N},"cluster":ID,"format":"tanist-audit-1","genesis":Z}
"after" is the record before the first one in the file (0 and Z = 64 zeros for a complete log). An export with --until
also has "part":true. Every other line is a record:
    {"hash":H,"index":N,"record":R}
Indexes rise by one. H is the SHA-256, in lower-case hex, of the previous hash (32 bytes), N (8 bytes, big-endian)
and the bytes of R as they are in the line.

Records that have expired or were lost are replaced by one line:
    {"gap":{"after":{"hash":H,"index":N},"end":{"hash":H,"index":N},"reason":"expired" or "lost"}}
"after" is the record before the gap, and the chain goes on from "end". A later record must contain the same gap, as
body.audit_gap.gap or in body.audit_gap.earlier.

Exit status: 0 the log is intact, 1 it is not (the output names the first bad record), 2 wrong usage. Missing records at
the end can only be found with --head and a head that was stored elsewhere.
"""
import argparse
import hashlib
import io
import json
import re
import sys

FORMAT = "tanist-audit-1"
ZEROS = "0" * 64
REASONS = {"expired": "were deleted because of audit.retention", "lost": "were lost on all nodes"}
RECORD_LINE = re.compile(rb'\{"hash":"([0-9a-f]{64})","index":(0|[1-9][0-9]*),"record":(.*)\}', re.DOTALL)


class Broken(Exception):
    """The log is not intact. The message names the record."""


def refuse_float(text):
    raise ValueError(f"{text} is not an integer")


def read_integer(text):
    if not -(2**63) <= int(text) < 2**64:
        raise ValueError(f"{text} does not fit into 64 bits")
    return int(text)


def refuse_twins(pairs):
    keys = [key for key, _ in pairs]
    if len(keys) != len(set(keys)):
        raise ValueError("a key occurs twice")
    return dict(pairs)


def read_canonical(raw):
    """Parses canonical JSON. Raises ValueError for any other text."""
    value = json.loads(
        raw.decode("utf-8"),
        parse_int=read_integer,
        parse_float=refuse_float,
        parse_constant=refuse_float,
        object_pairs_hook=refuse_twins,
    )
    again = json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    if again.encode("utf-8") != raw:
        raise ValueError("it is not in canonical form")
    return value


def read_header(raw):
    try:
        header = read_canonical(raw)
        ends_early = header.get("part") is True
        if ends_early:
            del header["part"]
        if sorted(header) != ["after", "cluster", "format", "genesis"]:
            raise ValueError("its fields are others")
        if header["format"] != FORMAT:
            raise ValueError(f"its format is {header['format']!r}, not {FORMAT!r}")
        if header["genesis"] != ZEROS:
            raise ValueError("its genesis is not 64 zeros")
        after = (int(header["after"]["index"]), bytes.fromhex(header["after"]["hash"]))
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
        raise Broken(f"not an audit export: {error}") from error
    return header["cluster"], after, ends_early


def read_record(raw):
    """Returns index, hash and bytes of a record. Raises ValueError if the line is not a record."""
    match = RECORD_LINE.fullmatch(raw)
    if not match:
        raise ValueError("it is not the line of a record")
    try:
        read_canonical(match[3])
    except RecursionError as error:
        raise ValueError("it nests too deep") from error
    return int(match[2]), bytes.fromhex(match[1].decode()), match[3]


def read_gap(raw, last, before):
    """Returns a gap and the index and hash at its end. Raises ValueError unless it follows the given record."""
    try:
        line = read_canonical(raw)
        gap = line["gap"]
        if gap["after"] != {"hash": before.hex(), "index": last}:
            raise ValueError("the gap there follows another record")
        if len(line) != 1 or gap["end"]["index"] <= last or gap["reason"] not in REASONS:
            raise ValueError("the gap there is invalid")
        return gap, gap["end"]["index"], bytes.fromhex(gap["end"]["hash"])
    except (TypeError, KeyError, RecursionError) as error:
        raise ValueError("the gap there is invalid") from error


def gaps_named_by(record):
    try:
        body = json.loads(record)["body"]["audit_gap"]
        return [body["gap"], *body["earlier"]]
    except (TypeError, KeyError):
        return []


def chain_hash(before, index, record):
    return hashlib.sha256(before + index.to_bytes(8, "big") + record).digest()


def comes_later(lines, wanted, before):
    """Returns whether a later line contains the correct record with this index."""
    for raw in lines:
        try:
            index, stored, record = read_record(raw)
        except ValueError:
            continue
        if index == wanted and chain_hash(before, index, record) == stored:
            return True
    return False


def clean_lines(lines):
    """Leaves out what editors add: a byte order mark, carriage returns, and empty lines at the end."""
    empty = []
    for number, raw in enumerate(lines):
        raw = raw.removesuffix(b"\n").removesuffix(b"\r")
        if number == 0:
            raw = raw.removeprefix(b"\xef\xbb\xbf")
        if raw:
            yield from empty
            empty.clear()
            yield raw
        else:
            empty.append(raw)


def verify(lines, head):
    """Returns a summary of an intact log, or raises Broken."""
    lines = clean_lines(lines)
    cluster, (last, before), ends_early = read_header(next(lines, b""))
    count, at_head, notes, unrecorded = 0, None, "", []
    part = f"; this part of the log starts at record {last + 1}" if last > 0 or ends_early else ""
    for number, raw in enumerate(lines, start=2):
        wanted = last + 1
        try:
            if raw.startswith(b'{"gap":'):
                gap, last, before = read_gap(raw, last, before)
                unrecorded.append(gap)
                notes += f"; records {wanted} to {last} {REASONS[gap['reason']]}"
                continue
            index, stored, record = read_record(raw)
        except ValueError as error:
            raise Broken(f"broken: record {wanted} should stand in line {number}, but {error}") from error
        if index == wanted and chain_hash(before, index, record) == stored:
            last, before = index, stored
            count += 1
            if head and head[0] == index:
                at_head = stored
            unrecorded = [gap for gap in unrecorded if gap not in gaps_named_by(record)]
            continue
        if index < wanted:
            raise Broken(f"broken: record {index} was inserted")
        later = comes_later(lines, wanted, before)
        if index == wanted:
            raise Broken(f"broken: record {wanted} was {'inserted' if later else 'changed'}")
        raise Broken(f"broken: record {wanted} was {'re-ordered' if later else 'dropped'}")
    if ends_early:
        part += f" and ends at record {last}"
    if unrecorded:
        raise Broken(f"broken: record {unrecorded[0]['after']['index'] + 1} was dropped")
    if head and last < head[0]:
        raise Broken(f"broken: record {last + 1} was dropped, the last {head[0] - last} records are missing")
    if head and at_head is None:
        raise Broken(f"not verified: record {head[0]} is not in this log, so use a newer head")
    if head and at_head != head[1]:
        raise Broken(f"broken: the history differs from the given head at or before record {head[0]}")
    return f"intact: {count} records of cluster {cluster}, head {last}:{before.hex()}{part}{notes}"


def head_argument(text):
    index, _, digest = text.partition(":")
    if not index.isdecimal() or not re.fullmatch("[0-9a-f]{64}", digest):
        raise argparse.ArgumentTypeError("a head is written INDEX:HASH, a number and 64 lower-case hex digits")
    return int(index), bytes.fromhex(digest)


def main():
    parser = argparse.ArgumentParser(description="Verifies an exported audit log of Tanist.")
    parser.add_argument("file", help="the export, NDJSON")
    parser.add_argument("--head", type=head_argument, help="INDEX:HASH of a record that the log must contain")
    arguments = parser.parse_args()
    try:
        with open(arguments.file, "rb") as lines:
            if lines.peek(2)[:2] in (b"\xff\xfe", b"\xfe\xff"):
                lines = (line.encode() for line in io.TextIOWrapper(lines, "utf-16", errors="replace", newline="\n"))
            print(verify(lines, arguments.head))
    except Broken as broken:
        print(broken)
        return 1
    except OSError as error:
        print(f"cannot read {arguments.file}: {error.strerror}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
