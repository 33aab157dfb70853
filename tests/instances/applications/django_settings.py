"""A Django project with its own applications only, which verifies the server's certificate."""

import importlib
import os

importlib.import_module("pymysql").install_as_MySQLdb()

SECRET_KEY = os.environ["DB_PASSWORD"]
INSTALLED_APPS = [f"django.contrib.{name}" for name in ("auth", "contenttypes", "sessions", "sites", "flatpages")]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.mysql",
        "HOST": os.environ["DB_HOST"],
        "PORT": os.environ["DB_PORT"],
        "NAME": os.environ["DB_DATABASE"],
        "USER": os.environ["DB_USERNAME"],
        "PASSWORD": os.environ["DB_PASSWORD"],
        "OPTIONS": {"ssl_ca": os.environ["DB_CA"], "ssl_verify_cert": True, "ssl_verify_identity": True},
    }
}
