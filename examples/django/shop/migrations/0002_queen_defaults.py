from django.db import migrations


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial"), ("queen_jobs", "0001_extension")]
    operations = [migrations.RunSQL("SELECT queen.use_defaults('0.6')", "SELECT queen.use_defaults(NULL)")]
