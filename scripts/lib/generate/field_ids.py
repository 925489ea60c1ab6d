"""Emits the field ids for the SDKs' codecs, under the same names in every language, except for their case."""

from collections.abc import Iterator

from reader import NOTICE, Field, Idl, IdlError, snake_case

# A title, and the id for each name of a constant.
Group = tuple[str, dict[str, int]]
# The words that Go does not simply capitalize.
_GO_WORDS = {"HQUEUE": "HQueue", "HTTP": "HTTP", "ID": "ID", "IDS": "IDs", "TLS": "TLS", "TTL": "TTL", "URL": "URL"}


def _group(title: str, prefix: str, fields: tuple[Field, ...]) -> Group:
    return title, {f"{snake_case(prefix)}_{snake_case(field.name)}".upper(): field.id for field in fields}


def _groups(idl: Idl) -> list[Group]:
    """`TFetch.waitMs` becomes FETCH_WAIT_MS, and the argument `queueName` of `fetch` becomes FETCH_ARGS_QUEUE_NAME."""
    groups = [_group(struct.name, struct.name.removeprefix("T"), struct.fields) for struct in idl.structs]
    groups += [_group(f"The arguments of {method.name}", f"{method.name}Args", method.arguments) for method in idl.methods]
    owners: dict[str, str] = {}
    for title, ids in groups:
        for name in ids:
            if name in owners:
                raise IdlError(f"two fields would be named {name} ({owners[name]}; {title})")
            owners[name] = title
    return [(title, ids) for title, ids in groups if ids]


def python(idl: Idl) -> Iterator[str]:
    yield f"# {NOTICE}"
    yield '"""The ids of the fields of structs, and of the arguments of methods."""'
    for title, ids in _groups(idl):
        yield ""
        yield f"# {title}"
        yield from (f"{name} = {number}" for name, number in ids.items())


def java(idl: Idl) -> Iterator[str]:
    yield f"// {NOTICE}"
    yield "package com.etao.hadoop.hbase.queue;"
    yield ""
    yield "/** The ids of the fields of structs, and of the arguments of methods. */"
    yield "final class FieldIds {"
    yield "  private FieldIds() { }"
    for title, ids in _groups(idl):
        yield ""
        yield f"  // {title}"
        yield from (f"  static final int {name} = {number};" for name, number in ids.items())
    yield "}"


def _go_name(name: str) -> str:
    """Turns MESSAGE_PARTITION_ID into MessagePartitionID."""
    return "".join(_GO_WORDS.get(word, word.capitalize()) for word in name.split("_"))


def go(idl: Idl) -> Iterator[str]:
    yield f"// {NOTICE}"
    yield ""
    yield "package wire"
    for title, ids in _groups(idl):
        # gofmt aligns the values of a block.
        width = max(len(_go_name(name)) for name in ids)
        yield ""
        yield f"// {title}"
        yield "const ("
        yield from (f"\t{_go_name(name):{width}} = {number}" for name, number in ids.items())
        yield ")"


def typescript(idl: Idl) -> Iterator[str]:
    yield f"// {NOTICE}"
    yield "// The ids of the fields of structs, and of the arguments of methods."
    for title, ids in _groups(idl):
        yield ""
        yield f"// {title}"
        yield from (f"export const {name} = {number};" for name, number in ids.items())
