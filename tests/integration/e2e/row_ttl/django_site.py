"""A Django site with users and mails. Usage: django_site.py URL create|delete|dump."""

import random
import sys
from datetime import UTC, datetime
from urllib.parse import unquote, urlsplit

import django
import pymysql
from django.apps import apps
from django.conf import settings
from django.core.management import call_command
from django.db import connection, transaction

OLD = datetime(2001, 2, 3, tzinfo=UTC)
CUTOFF = datetime(2020, 1, 1, tzinfo=UTC)
FRESH = datetime(2037, 2, 3, tzinfo=UTC)
ENGINES = {"sqlite": "sqlite3", "postgres": "postgresql", "mariadb": "mysql", "mysql": "mysql"}
# The content of these differs between two sites that were created alike.
UNCOMPARED = {"django_migrations"}


def configure(text):
    url = urlsplit(text)
    pymysql.install_as_MySQLdb()
    database = {
        "ENGINE": f"django.db.backends.{ENGINES[url.scheme]}",
        "NAME": url.path if url.scheme == "sqlite" else url.path[1:],
        "HOST": url.hostname,
        "PORT": url.port,
        "USER": url.username,
        "PASSWORD": unquote(url.password or ""),
    }
    contrib = [f"django.contrib.{name}" for name in ("admin", "auth", "contenttypes")]
    settings.configure(DATABASES={"default": database}, INSTALLED_APPS=[*contrib, "post_office"])
    django.setup()


def objects(model):
    return apps.get_model(model).objects


def create():
    call_command("migrate", verbosity=0, skip_checks=True)
    chance = random.Random(1)
    with transaction.atomic():
        create_mails(chance)
        create_users(chance)


def create_mails(chance):
    files = [objects("post_office.Attachment").create(name=name) for name in "abc"]
    for number in range(400):
        mail = objects("post_office.Email").create(from_email="a@example.org", subject=str(number))
        mail.attachments.set(chance.sample(files, chance.randrange(3)))
        for _ in range(chance.randrange(4)):
            mail.logs.create(status=0)
        time = chance.choice([OLD, OLD, FRESH])
        objects("post_office.Email").filter(pk=mail.pk).update(created=time, last_updated=time)
    objects("post_office.Log").update(date=OLD)


def create_users(chance):
    groups = [objects("auth.Group").create(name=name) for name in "abc"]
    permissions = list(objects("auth.Permission").order_by("pk"))
    for number in range(300):
        time = chance.choice([OLD, OLD, FRESH, None])
        user = objects("auth.User").create(username=str(number), last_login=time, date_joined=OLD)
        for group in chance.sample(groups, chance.randrange(3)):
            user.groups.add(group)
        user.user_permissions.add(chance.choice(permissions))
        for _ in range(chance.randrange(3)):
            objects("admin.LogEntry").create(user=user, action_flag=1, action_time=OLD)


def delete():
    objects("post_office.Email").filter(created__lt=CUTOFF).delete()
    objects("auth.User").filter(last_login__lt=CUTOFF).delete()


def dump():
    with connection.cursor() as cursor:
        for table in sorted(set(connection.introspection.table_names()) - UNCOMPARED):
            cursor.execute(f"SELECT * FROM {connection.ops.quote_name(table)} ORDER BY 1")
            for row in cursor.fetchall():
                print(table, row)


if __name__ == "__main__":
    configure(sys.argv[1])
    {"create": create, "delete": delete, "dump": dump}[sys.argv[2]]()
