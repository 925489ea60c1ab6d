"""Makes `hqueue://` and `celery hqueue` known to the `celery` command.

That command imports every installed plugin, whatever its version and its broker. So this module is outside the SDK's package, and loads
the SDK only when one of the two is used.
"""

import click
from kombu.transport import TRANSPORT_ALIASES

TRANSPORT_ALIASES["hqueue"] = "hqueue_sdk.celery._transport:Transport"


def _check(**_: object) -> None:
    from hqueue_sdk.celery._command import check_connection

    check_connection(click.get_current_context().obj.app)


hqueue = click.Command("hqueue", callback=_check, help="Check that the application can connect to HQueue.")
