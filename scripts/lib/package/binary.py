"""Reads from a binary which systems can run it, so that no package promises more."""

import struct
from dataclasses import dataclass
from pathlib import Path

from elftools.common.exceptions import ELFError
from elftools.elf.elffile import ELFFile
from macholib import mach_o
from macholib.MachO import MachO


class UnsupportedBinary(Exception):
    pass


@dataclass(frozen=True)
class Platform:
    triple: str
    npm_os: str
    npm_cpu: str
    # The architecture's name in Debian and in images. macOS has no image: its container engines run the one for Linux.
    image_architecture: str | None


LINUX_X86_64 = Platform("x86_64-unknown-linux-gnu", "linux", "x64", "amd64")
LINUX_ARM64 = Platform("aarch64-unknown-linux-gnu", "linux", "arm64", "arm64")
MACOS_ARM64 = Platform("aarch64-apple-darwin", "darwin", "arm64", None)
PLATFORMS = (LINUX_X86_64, LINUX_ARM64, MACOS_ARM64)

ELF_MACHINES = {"EM_X86_64": LINUX_X86_64, "EM_AARCH64": LINUX_ARM64}
MACH_O_MAGIC = mach_o.MH_MAGIC_64.to_bytes(4, "little")


@dataclass(frozen=True)
class Binary:
    path: Path
    platform: Platform
    wheel_tag: str


def inspect(path: Path) -> Binary:
    with path.open("rb") as file:
        try:
            if file.read(len(MACH_O_MAGIC)) == MACH_O_MAGIC:
                return inspect_mach_o(path)
            return inspect_elf(path, ELFFile(file))
        except (ELFError, OSError, ValueError, struct.error) as error:
            raise UnsupportedBinary("is not an executable for Linux or macOS") from error


def inspect_elf(path: Path, elf: ELFFile) -> Binary:
    platform = ELF_MACHINES.get(elf["e_machine"])
    versions = []
    for section in elf.iter_sections("SHT_GNU_verneed"):
        for _, needed in section.iter_versions():
            versions += [int(version.name.split(".")[1]) for version in needed if version.name.startswith("GLIBC_2.")]
    if not platform or not versions:
        raise UnsupportedBinary("is not linked against glibc for x86-64 or arm64")
    machine = platform.triple.split("-")[0]
    return Binary(path, platform, f"manylinux_2_{max(versions)}_{machine}")


def inspect_mach_o(path: Path) -> Binary:
    header = MachO(str(path)).headers[0]
    commands = {load.cmd: command for load, command, _ in header.commands}
    if mach_o.CPU_TYPE_NAMES.get(header.header.cputype) != "ARM64":
        raise UnsupportedBinary("is not for arm64")
    if mach_o.LC_CODE_SIGNATURE not in commands:
        raise UnsupportedBinary("has no signature, so macOS would refuse to run it")
    major, rest = divmod(commands[mach_o.LC_BUILD_VERSION].minos, 1 << 16)
    # pip knows only the major versions of macOS.
    if rest:
        major += 1
    return Binary(path, MACOS_ARM64, f"macosx_{major}_0_arm64")
