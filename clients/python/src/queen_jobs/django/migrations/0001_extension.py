"""Creates the extension. Going back leaves it, because it holds the jobs."""

from typing import Any

from django.core.management import CommandError
from django.db import DEFAULT_DB_ALIAS, DatabaseError, migrations, transaction

from ..._common.log import logger
from .._test_databases import is_test_database
from ..backend import backends

INSUFFICIENT_PRIVILEGE = "42501"
UNDEFINED_FILE = "58P01"


def create_extension(_apps: object, editor: Any) -> None:
    """Create the extension in the databases that hold jobs, unless it is there."""
    connection = editor.connection
    aliases = {backend.database for backend in backends()} or {DEFAULT_DB_ALIAS}
    if connection.vendor != "postgresql" or connection.alias not in aliases:
        return
    try:
        with transaction.atomic(using=connection.alias):
            editor.execute("CREATE EXTENSION IF NOT EXISTS queen")
    except DatabaseError as error:
        name = connection.settings_dict["NAME"]
        is_optional = not backends() or is_test_database(connection)
        if not (is_optional and _lacks_files_or_rights(connection, error)):
            raise CommandError(
                f"cannot create the extension queen: {error}\n"
                f"Let a superuser run `CREATE EXTENSION queen` in the database {name} (for test databases, in "
                "template1), `GRANT queen_service` to your login, and allow its queues with `queen.grant`. "
                "A login for tests needs `GRANT queen_admin`."
            ) from error
        # Not `warnings.warn`, which many test suites turn into an error.
        logger.warning(
            "the database %s cannot store jobs: %s. Tests with `capture` work all the same. Django does not repeat "
            "this migration, so to add queen later, let a superuser run: CREATE EXTENSION queen",
            name,
            str(error).partition("\n")[0],
        )


def _lacks_files_or_rights(connection: Any, error: Exception) -> bool:
    diagnostics = getattr(error.__cause__, "diag", None)
    if diagnostics and diagnostics.sqlstate in (INSUFFICIENT_PRIVILEGE, UNDEFINED_FILE):
        return True
    # A missing control file has the same SQLSTATE as a wrong encoding.
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1 FROM pg_available_extensions WHERE name = 'queen'")
        return cursor.fetchone() is None


class Migration(migrations.Migration):
    """The only migration: the extension has its own updates."""

    initial = True
    operations = (migrations.RunPython(create_extension, migrations.RunPython.noop),)
