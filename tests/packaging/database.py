"""A real PostgreSQL in a stand-in for its container."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from containers import Container


@contextmanager
def run_postgres(container: Container, user: str, password: str) -> Iterator[None]:
    """Does what the official image does with its variables. It also offers TLS, with the self-signed `data/server.crt` in its volume."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
    container.options["env"] |= {"PATH": f"{programs}:/usr/bin:/bin", "PGHOST": container.address, "PGUSER": user, "PGPASSWORD": password}
    # The server needs a user that exists on this machine.
    if "user" in container.options:
        container.options |= {"user": "nobody"}
        container.volume.chmod(0o777)
    script = """
        echo "$PGPASSWORD" >password
        initdb -D data -U "$PGUSER" --pwfile password -A scram-sha-256 -E UTF8 --locale C --no-sync
        openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=postgres -addext "subjectAltName=IP:$PGHOST" \
            -keyout data/server.key -out data/server.crt
        pg_ctl start -D data -l log -o "-h $PGHOST -k '' -c dynamic_shared_memory_type=mmap -c ssl=on"
        createdb "$PGUSER"
    """
    try:
        done = container.run(["sh", "-ec", script])
        assert done.returncode == 0, done.stderr
        yield
    finally:
        container.run(["pg_ctl", "stop", "-D", "data", "-m", "immediate"])
