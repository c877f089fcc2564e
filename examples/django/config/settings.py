import os

from psycopg.conninfo import conninfo_to_dict

SECRET_KEY = "only for this example"
DEBUG = True
ROOT_URLCONF = "config.urls"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["shop"]

_keepalives = {"connect_timeout": 3, "keepalives_idle": 10, "keepalives_interval": 5, "tcp_user_timeout": 15_000}
_database = _keepalives | conninfo_to_dict(os.environ["DATABASE_URL"])
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": _database.pop("dbname"), "OPTIONS": _database}
}

# All that queen needs.
INSTALLED_APPS += ["queen_jobs.django"]
TASKS = {
    "default": {"BACKEND": "queen_jobs.django.Backend", "OPTIONS": {"FAILED_MEANS_DEAD": True, "KEEP_RESULTS": True}}
}
