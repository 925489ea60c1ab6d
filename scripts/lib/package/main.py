"""Wraps a binary as a wheel, npm packages or an image: main.py FORM BINARY NOTICES TRIPLE DIRECTORY

The binary is neither run nor changed, so it can be for another platform, and it keeps its signature.
"""

import io
import json
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from pathlib import Path

from binary import PLATFORMS, Binary, Platform, UnsupportedBinary, inspect
from wheel.wheelfile import WheelFile

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
# With the prefix, no engine looks for the image in a public registry.
IMAGE_NAME = f"localhost/hqueue:{VERSION}"
LAUNCHER = json.loads((ROOT / "packaging/npm/package.json").read_text())


def copy_binary(binary: Binary, directory: Path) -> None:
    directory.mkdir(parents=True)
    shutil.copyfile(binary.path, directory / "hqueue")
    (directory / "hqueue").chmod(0o755)


def copy_licenses(notices: Path, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    shutil.copy(ROOT / "LICENSE", directory)
    shutil.copy(ROOT / "hbase/NOTICE", directory)
    shutil.copyfile(notices, directory / "THIRD-PARTY-NOTICES")


def write_wheel(binary: Binary, notices: Path, staging: Path, output: Path) -> None:
    name = f"hqueue_server-{VERSION}"
    tag = f"py3-none-{binary.wheel_tag}"
    info = staging / f"{name}.dist-info"
    copy_binary(binary, staging / f"{name}.data/scripts")
    copy_licenses(notices, info / "licenses")
    (info / "METADATA").write_text(
        "Metadata-Version: 2.4\n"
        "Name: hqueue-server\n"
        f"Version: {VERSION}\n"
        f"Summary: {LAUNCHER['description']}\n"
        f"License-Expression: {LAUNCHER['license']}\n"
        "License-File: LICENSE\n"
        "License-File: NOTICE\n"
        "License-File: THIRD-PARTY-NOTICES\n"
    )
    (info / "WHEEL").write_text(f"Wheel-Version: 1.0\nGenerator: hqueue\nRoot-Is-Purelib: false\nTag: {tag}\n")
    with WheelFile(output / f"{name}-{tag}.whl", "w") as wheel:
        wheel.write_files(str(staging))


def npm_name(platform: Platform) -> str:
    return f"hqueue-server-{platform.npm_os}-{platform.npm_cpu}"


def npm_pack(manifest: dict[str, object], staging: Path, output: Path) -> None:
    (staging / "package.json").write_text(json.dumps(manifest | {"version": VERSION}, indent=2) + "\n")
    subprocess.run(["npm", "pack", "--loglevel", "error", staging], cwd=output, stdout=subprocess.DEVNULL, check=True)


def write_npm_launcher(staging: Path, output: Path) -> None:
    shutil.copytree(ROOT / "packaging/npm", staging)
    shutil.copy(ROOT / "LICENSE", staging)
    binaries = {npm_name(platform): VERSION for platform in PLATFORMS}
    # npm would look for `optionalDependencies` in the registry, where these are not published, and `npm ci` would then reject the lock file.
    optional = {name: {"optional": True} for name in binaries}
    npm_pack(LAUNCHER | {"peerDependencies": binaries, "peerDependenciesMeta": optional}, staging, output)


def write_npm_binary(binary: Binary, notices: Path, staging: Path, output: Path) -> None:
    platform = binary.platform
    manifest = {
        "name": npm_name(platform),
        "description": f"The binary of hqueue-server for {platform.triple}",
        "license": LAUNCHER["license"],
        "os": [platform.npm_os],
        "cpu": [platform.npm_cpu],
        # Yarn would otherwise leave the binary in a zip file.
        "preferUnplugged": True,
    }
    if platform.npm_os == "linux":
        manifest["libc"] = ["glibc"]
    copy_binary(binary, staging)
    copy_licenses(notices, staging)
    npm_pack(manifest, staging, output)


def write_image(binary: Binary, notices: Path, architecture: str, staging: Path, output: Path) -> None:
    copy_binary(binary, staging / "usr/local/bin")
    copy_licenses(notices, staging / "usr/share/doc/hqueue")
    archive = output / f"hqueue-{VERSION}-linux-{architecture}.oci.tar"
    subprocess.run([HERE / "image", staging, architecture, IMAGE_NAME, archive], check=True)
    add_docker_manifest(archive)


def add_docker_manifest(archive: Path) -> None:
    """Without containerd's image store, `docker load` reads only this list of the archive's files."""

    def path_of(descriptor: dict[str, str]) -> str:
        return "blobs/" + descriptor["digest"].replace(":", "/")

    with tarfile.open(archive) as image:
        files = {member.name: file for member in image if (file := image.extractfile(member))}
        index = json.load(files["index.json"])
        manifest = json.load(files[path_of(index["manifests"][0])])
    layers = [path_of(layer) for layer in manifest["layers"]]
    content = json.dumps([{"Config": path_of(manifest["config"]), "RepoTags": [IMAGE_NAME], "Layers": layers}]).encode()
    entry = tarfile.TarInfo("manifest.json")
    entry.size = len(content)
    with tarfile.open(archive, "a") as image:
        image.addfile(entry, io.BytesIO(content))


def main(form: str, path: str, notices: str, triple: str, directory: str) -> None:
    try:
        binary = inspect(Path(path))
    except UnsupportedBinary as error:
        sys.exit(f"{path} {error}")
    if binary.platform.triple != triple:
        sys.exit(f"{path} is for {binary.platform.triple}, not for {triple}")
    output = Path(directory).resolve()
    output.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as staging:
        if form == "wheels":
            write_wheel(binary, Path(notices), Path(staging, "wheel"), output)
        elif form == "npm":
            write_npm_launcher(Path(staging, "launcher"), output)
            write_npm_binary(binary, Path(notices), Path(staging, "binary"), output)
        elif form == "image" and (architecture := binary.platform.image_architecture):
            write_image(binary, Path(notices), architecture, Path(staging, "image"), output)
        else:
            sys.exit(f"there is no {form} for {triple}")


if __name__ == "__main__":
    main(*sys.argv[1:])
