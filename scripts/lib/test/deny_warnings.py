"""Reads Cargo's JSON messages from standard input, prints each of the compiler's warnings once, and fails if there is one."""

import json
import sys


def main() -> int:
    messages = map(json.loads, sys.stdin)
    warnings = dict.fromkeys(message["message"]["rendered"] for message in messages if message["reason"] == "compiler-message")
    for warning in warnings:
        print(warning)
    return int(bool(warnings))


if __name__ == "__main__":
    sys.exit(main())
