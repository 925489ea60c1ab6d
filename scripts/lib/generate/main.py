"""Writes the tables that follow from idl/hqueue.thrift: main.py [DIRECTORY]

Each file goes where it is committed, or into DIRECTORY. An emitter takes the IDL and yields the lines of one file.
"""

import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import field_ids
import reader
import rust

ROOT = Path(__file__).resolve().parents[3]
# protocol/tests/freshness.rs and .gitattributes list these files too.
EMITTERS: dict[str, Callable[[reader.Idl], Iterator[str]]] = {
    "protocol/src/generated/methods.rs": rust.methods,
    "protocol/src/generated/values.rs": rust.values,
    "sdk/python/src/hqueue_sdk/_fields.py": field_ids.python,
    "sdk/java/src/main/java/com/etao/hadoop/hbase/queue/FieldIds.java": field_ids.java,
    "sdk/go/internal/wire/fields.go": field_ids.go,
    "sdk/typescript/src/fields.ts": field_ids.typescript,
}


def main(directory: str | None = None) -> None:
    try:
        idl = reader.read(ROOT / "idl/hqueue.thrift")
        texts = {ROOT / path: "\n".join(emit(idl)) + "\n" for path, emit in EMITTERS.items()}
    except reader.IdlError as error:
        sys.exit(f"idl/hqueue.thrift: {error}")
    for path, text in texts.items():
        target = Path(directory, path.name) if directory else path
        target.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
