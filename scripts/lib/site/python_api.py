"""Writes the API reference of the Python SDK with pdoc: python_api.py OUTPUT"""

import re
import sys
from pathlib import Path

import pdoc

MODULES = ["hqueue_sdk", "hqueue_sdk.aio", "hqueue_sdk.tasks", "hqueue_sdk.testing", "hqueue_sdk.django", "hqueue_sdk.celery"]
# The SDK's base classes and plumbing. Only the SDK itself calls a constructor that takes one of them.
PRIVATE_TYPE = re.compile(r"\b(Base(Client|Producer|Puller|Queue|Scanner|Subscriber)|Outlet|_[A-Z]\w+)\b")


def hide_private_types(kind: pdoc.doc.Class) -> None:
    """Shows inherited members such as `close` as the class's own, because pdoc leaves out those of a private base class."""
    kind.bases = [base for base in kind.bases if not PRIVATE_TYPE.search(base[1])]
    kind.own_members = [member for member in kind.members.values() if member.taken_from[0].startswith("hqueue_sdk")]
    for member in kind.own_members:
        if PRIVATE_TYPE.search(member.taken_from[1]):
            member.taken_from = (kind.modulename, member.qualname)
    constructor = kind.members.get("__init__")
    if isinstance(constructor, pdoc.doc.Function) and PRIVATE_TYPE.search(str(constructor.signature)):
        constructor.docstring = "@private"


modules = [pdoc.doc.Module.from_name(name) for name in MODULES]
# pdoc would list only the submodules that `__all__` names.
modules[0].submodules = modules[1:]
for module in modules:
    for public_class in module.classes:
        hide_private_types(public_class)
pdoc.render.configure(docformat="markdown", show_source=False)
pdoc.pdoc(*MODULES, output_directory=Path(sys.argv[1]))
