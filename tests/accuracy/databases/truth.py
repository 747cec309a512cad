"""Prints the numbers that one member stores, without any of k8slite's client code.

python -m tests.accuracy.databases.truth ENGINE LOCAL_PORT
"""

import base64
import contextlib
import json
import re
import subprocess
import sys
import urllib.request

PREFIX = "k8slite-load-"
HOST = "127.0.0.1"
PORTS = {"redis": 6379, "postgresql": 5432, "mysql": 3306, "etcd": 2379, "mongodb": 27017}
MONGODB_LOGIN = {"username": "owner", "password": "marmalade-sandwich"}


@contextlib.contextmanager
def forwarded(kubectl, pod, engine):
    """Yield a local port that leads to a pod's server, or None if there is none."""
    command = [*kubectl, "port-forward", "--address", HOST, pod, f":{PORTS[engine]}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as forwarder:
        try:
            port = re.search(r":(\d+) ->", forwarder.stdout.readline())
            yield port and int(port[1])
        finally:
            forwarder.terminate()


def redis_values(port):
    import redis

    server = redis.Redis(HOST, port, socket_timeout=10, protocol=2)
    return [value for key in server.keys(f"{PREFIX}*") for value in server.smembers(key)]


def sql_values(connection, quote):
    cursor = connection.cursor()
    cursor.execute(
        "SELECT table_schema, table_name FROM information_schema.tables "
        f"WHERE table_name LIKE '{PREFIX}%'"
    )
    values = []
    for schema, table in cursor.fetchall():
        cursor.execute(f"SELECT value FROM {schema}.{quote}{table}{quote}")
        values += [value for (value,) in cursor.fetchall()]
    return values


def postgresql_values(port):
    import psycopg2

    return sql_values(psycopg2.connect(host=HOST, port=port, user="postgres"), '"')


def mysql_values(port):
    import pymysql

    return sql_values(pymysql.connect(host=HOST, port=port, user="root"), "`")


def etcd_values(port):
    bounds = {"key": PREFIX, "range_end": f"{PREFIX}~"}
    request = {name: base64.b64encode(key.encode()).decode() for name, key in bounds.items()}
    body = json.dumps({**request, "serializable": True}).encode()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{HOST}:{port}/v3/kv/range", body, timeout=10) as reply:
        return [base64.b64decode(pair["value"]) for pair in json.load(reply).get("kvs", [])]


def mongodb_values(port):
    import pymongo

    database = pymongo.MongoClient(HOST, port, directConnection=True, **MONGODB_LOGIN).k8slite
    names = (name for name in database.list_collection_names() if name.startswith(PREFIX))
    return [document["value"] for name in names for document in database[name].find()]


READERS = {
    "mongodb": mongodb_values,
    "redis": redis_values,
    "postgresql": postgresql_values,
    "mysql": mysql_values,
    "etcd": etcd_values,
}

if __name__ == "__main__":
    print(json.dumps([int(value) for value in READERS[sys.argv[1]](int(sys.argv[2]))]))
