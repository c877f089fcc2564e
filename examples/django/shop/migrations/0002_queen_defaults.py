from django.db import migrations

# A test database may lack the extension. Where it is needed, queen's own migration has already stopped without it.
IF_INSTALLED = "DO $$ BEGIN IF to_regnamespace('queen') IS NOT NULL THEN PERFORM {}; END IF; END $$"


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial"), ("queen_jobs", "0001_extension")]
    operations = [
        migrations.RunSQL(
            IF_INSTALLED.format("queen.use_defaults('0.7')"), IF_INSTALLED.format("queen.use_defaults(NULL)")
        )
    ]
