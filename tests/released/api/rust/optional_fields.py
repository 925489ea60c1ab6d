"""Hides the optional fields that Thrift's structs have gained: optional_fields.py RELEASED CURRENT

Both are rustdoc's JSON for hqueue-protocol, and CURRENT is rewritten. Thrift also gives `new` a parameter for each field, which is hidden too.
"""

import json
import sys
from pathlib import Path
from typing import Any

GENERATED = "protocol/src/generated/hqueue.rs"

Item = dict[str, Any]
Index = dict[str, Item]


def generated_structs(index: Index) -> dict[str, Item]:
    structs = [item for item in index.values() if "struct" in item["inner"] and item["span"]["filename"] == GENERATED]
    return {item["name"]: item["inner"]["struct"] for item in structs if "plain" in item["inner"]["struct"]["kind"]}


def items(index: Index, ids: list[int]) -> list[Item]:
    return [index[str(each)] for each in ids]


def is_optional(field: Item) -> bool:
    return bool(field["inner"]["struct_field"].get("resolved_path", {}).get("path") == "Option")


def hide_parameters(function: Item, names: set[str]) -> None:
    """Each parameter has a type of its own, as in `new<F1>(epoch: F1) where F1: Into<Option<i64>>`."""
    signature = function["sig"]
    generics = function["generics"]
    types = {kind.get("generic") for name, kind in signature["inputs"] if name in names}
    signature["inputs"] = [(name, kind) for name, kind in signature["inputs"] if name not in names]
    generics["params"] = [each for each in generics["params"] if each["name"] not in types]
    generics["where_predicates"] = [each for each in generics["where_predicates"] if each["bound_predicate"]["type"]["generic"] not in types]


def hide_new_fields(index: Index, struct: Item, released_names: set[str]) -> None:
    body = struct["kind"]["plain"]
    fields = items(index, body["fields"])
    hidden = {field["name"] for field in fields if is_optional(field)} - released_names
    body["fields"] = [field["id"] for field in fields if field["name"] not in hidden]
    for implementation in items(index, struct["impls"]):
        if implementation["inner"]["impl"]["trait"] is not None:
            continue
        for member in items(index, implementation["inner"]["impl"]["items"]):
            if member["name"] == "new" and member["span"]["filename"] == GENERATED:
                hide_parameters(member["inner"]["function"], hidden)


def main() -> None:
    released = json.loads(Path(sys.argv[1]).read_text())
    current = json.loads(Path(sys.argv[2]).read_text())
    released_structs = generated_structs(released["index"])
    for name, struct in generated_structs(current["index"]).items():
        if name in released_structs:
            fields = items(released["index"], released_structs[name]["kind"]["plain"]["fields"])
            hide_new_fields(current["index"], struct, {field["name"] for field in fields})
    Path(sys.argv[2]).write_text(json.dumps(current))


if __name__ == "__main__":
    main()
