"""Checks requests and events against the types of OpenAI's own Python package. Usage: openai_types.py SAMPLES.json"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path

from openai.types.chat.completion_create_params import CompletionCreateParams
from openai.types.responses import ResponseStreamEvent
from openai.types.responses.response_create_params import ResponseCreateParams
from pydantic import TypeAdapter

TYPES = {
    "responses_requests": ResponseCreateParams,
    "chat_completions_requests": CompletionCreateParams,
}

# Other servers add this field to their messages, and want it back.
FOREIGN_FIELDS = {"reasoning_content"}


def unknown_fields(sent: object, known: object, path: str) -> Iterator[str]:
    """Yields the fields that validation has dropped. Reading a validated list checks its items."""
    if isinstance(sent, dict) and isinstance(known, dict):
        for name, value in sent.items():
            if name in known:
                yield from unknown_fields(value, known[name], f"{path}.{name}")
            elif name not in FOREIGN_FIELDS:
                yield f"{path}.{name}"
    elif isinstance(sent, list) and isinstance(known, list | Iterator):
        for item, checked in zip(sent, known, strict=True):
            yield from unknown_fields(item, checked, f"{path}[]")


def main() -> None:
    samples = json.loads(Path(sys.argv[1]).read_text())
    for kind, official in TYPES.items():
        adapter: TypeAdapter[object] = TypeAdapter(official)
        assert samples[kind], kind
        for request in samples[kind]:
            unknown = list(unknown_fields(request, adapter.validate_python(request), kind))
            assert not unknown, unknown

    events: TypeAdapter[object] = TypeAdapter(ResponseStreamEvent)
    for event in samples["events"]:
        events.validate_python(event)


if __name__ == "__main__":
    main()
