"""Emits the input of the macros in protocol/src/rpc."""

from collections.abc import Iterator

from reader import NOTICE, Field, Idl, IdlError, Method, Type, snake_case

_TYPES = {"void": "()", "string": "String", "binary": "Vec<u8>", "list": "Vec", "map": "BTreeMap"}
# Shorter names for these fields in the structs of the arguments.
_ARGUMENT_NAMES = {"partitionID": "partition", "messageScan": "scan", "tMessage": "message", "tMessages": "messages"}


def _type(kind: Type) -> str:
    name = _TYPES.get(kind.name, kind.name)
    return f"{name}<{', '.join(map(_type, kind.parameters))}>" if kind.parameters else name


def _name(argument: Field) -> str:
    return _ARGUMENT_NAMES.get(argument.name, snake_case(argument.name))


def _filtered_argument(idl: Idl, method: Method) -> Field:
    structs = {struct.name for struct in idl.structs if any(field.name == "filter" for field in struct.fields)}
    found = [argument for argument in method.arguments if argument.type.name in structs]
    if len(found) != 1:
        raise IdlError(f"exactly one argument of {method.name} must be a struct with a field named filter")
    return found[0]


def methods(idl: Idl) -> Iterator[str]:
    yield f"// {NOTICE}"
    yield ""
    yield "methods! {"
    for method in idl.methods:
        marker = method.name[0].upper() + method.name[1:]
        arguments = ", ".join(f"{argument.id}: {_name(argument)}: {_type(argument.type)}" for argument in method.arguments)
        suffix = f", filter in {_name(_filtered_argument(idl, method))}" if method.accepts_filter else ""
        yield f'    {marker} = "{method.name}" {marker}Args({arguments}) -> {_type(method.result)}{suffix};'
    yield "}"


def _names_in(kind: Type) -> Iterator[str]:
    yield kind.name
    for parameter in kind.parameters:
        yield from _names_in(parameter)


def values(idl: Idl) -> Iterator[str]:
    """Lists the structs that a method takes, returns or throws."""
    used = {"HQueueError"}
    for method in idl.methods:
        used.update(_names_in(method.result))
        for argument in method.arguments:
            used.update(_names_in(argument.type))
    yield f"// {NOTICE}"
    yield ""
    yield "structs! {"
    yield from (f"    {struct.name}," for struct in idl.structs if struct.name in used)
    yield "}"
