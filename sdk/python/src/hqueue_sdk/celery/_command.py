"""`celery hqueue`. Celery imports the commands of all plugins when it starts, which registers the transport for its other commands too."""

import click
from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import OperationalError

from ._install import SCHEME


def _check(**_: object) -> None:
    with click.get_current_context().obj.app.connection_for_write() as connection:
        if connection.transport.driver_type != SCHEME:
            raise click.ClickException(f"the broker URL is {connection.as_uri()}, which does not start with {SCHEME}://")
        try:
            connection.ensure_connection(max_retries=0)
        except (ImproperlyConfigured, OperationalError, ValueError) as error:
            raise click.ClickException(str(error)) from error
        click.echo(f"connected to {connection.as_uri()}")


hqueue = click.Command("hqueue", callback=_check, help="Check that the application can connect to HQueue.")
