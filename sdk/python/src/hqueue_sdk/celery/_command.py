"""`celery hqueue`. Celery imports the commands of all plugins when it starts, which registers the transport for its other commands too."""

import click
from celery.exceptions import ImproperlyConfigured
from kombu.exceptions import OperationalError

from ._install import SCHEME


@click.command()
@click.pass_context
def hqueue(context: click.Context, /, **_: object) -> None:
    """Check that the application can connect to HQueue."""
    with context.obj.app.connection_for_write() as connection:
        if connection.transport.driver_type != SCHEME:
            raise click.ClickException(f"the broker URL is {connection.as_uri()}, which does not start with {SCHEME}://")
        try:
            connection.ensure_connection(max_retries=0)
        except (ImproperlyConfigured, OperationalError, ValueError) as error:
            raise click.ClickException(str(error)) from error
        click.echo(f"connected to {connection.as_uri()}")
