import os

import sqlalchemy as sa
from alembic import op

revision = "1"
down_revision = None


def upgrade() -> None:
    # Tests with `capture` also run on a PostgreSQL without queen.
    if os.environ.get("TEST_WITHOUT_QUEEN") != "1":
        # Needs a superuser, unless the database has the extension already.
        op.execute("CREATE EXTENSION IF NOT EXISTS queen")
    op.create_table(
        "customer",
        sa.Column("id", sa.Uuid, primary_key=True),
        sa.Column("email", sa.String, nullable=False),
        sa.Column("credit", sa.Integer, nullable=False),
    )
