"""Small deployments of real servers, which read their settings from one ConfigMap.

With two members, db-1 takes over when db-0 falls silent, and db-0 returns as its replica.
"""

import base64
import itertools
import subprocess
import time
from pathlib import Path

import yaml

from k8slite.lab.engines import ENGINES
from k8slite.lab.engines.redis import DOWN_AFTER
from tests.accuracy.databases import truth
from tests.accuracy.databases.mongodb import message
from tests.accuracy.databases.repairs import SERVERS
from tests.k8slite.lab.workloads.clients.servers import NOBODY, postgresql_programs
from tests.needs import require_tool

PRELUDE = """
printf '%s\\n' "$SETTINGS" >/tmp/settings
find_peer() {
  name=db-$((1 - ${HOSTNAME#db-})).peers.default.svc.cluster.local
  until peer=$(nslookup -type=a $name | sed -n '/^Name/,$s/^Address: //p'); [ "$peer" ]; do sleep 1; done
}
outlive_peer() {
  misses=0
  while [ $misses -lt 3 ]; do
    nc -z -w 1 $peer $1 && misses=0 || misses=$((misses + 1))
    sleep 0.5
  done
}
[ -e /data/started ] && returns=yes
touch /data/started
"""  # noqa: E501
MARIADB = """
find_peer
printf '[mariadbd]\\n%s\\n' "$SETTINGS" >/tmp/my.cnf
set -- --defaults-file=/tmp/my.cnf --user=root --datadir=/data/db --socket=/tmp/socket \\
  --skip-name-resolve --innodb-log-file-size=4M --innodb-buffer-pool-size=16M
if [ "$returns" ] && [ "$LAGS" -o -e /data/db/diverged ]; then rm -rf /data/db; fi
if [ ! -d /data/db ]; then
  mkdir /data/db
  echo $((RANDOM + 1)) >/data/id
  { printf 'CREATE DATABASE mysql;\\nUSE mysql;\\nSET @auth_root_socket = NULL;\\n'
    cat /usr/share/m*/m*_system_tables.sql /usr/share/m*/m*_system_tables_data.sql
    printf 'FLUSH PRIVILEGES;\\nCREATE USER root;\\nGRANT ALL ON *.* TO root;\\n'
  } | mariadbd "$@" --bootstrap
  sync -f /data
fi
set -- "$@" --server-id=$(cat /data/id) --log-bin=log --log-slave-updates --relay-log=relay \\
  --init-file=/tmp/init.sql
port=3306
if [ "$LAGS" ] && [ ! "$returns" ]; then
  # A relay beside the primary holds back what it sends, so that a power loss takes some writes.
  port=4000
  printf '%s\\n' '#!/bin/sh' 'nc 127.0.0.1 3306 | while dd bs=64k count=1 of=/tmp/$$ 2>/dev/null' \\
    'do [ -s /tmp/$$ ] || exit; sleep 0.15; cat /tmp/$$; done' >/tmp/relay
  chmod +x /tmp/relay
  nc -ll -p $port -e /tmp/relay &
fi
if [ $HOSTNAME = db-0 ] && [ ! "$returns" ]; then
  # As under an operator, this is committed before any replica can connect.
  printf 'CREATE USER copier;\\nGRANT REPLICATION SLAVE ON *.* TO copier;\\n' >/tmp/init.sql
  exec mariadbd "$@"
fi
until nc -z -w 1 $peer 3306; do sleep 1; done
printf '%s\\n' "CHANGE MASTER TO master_host='$peer', master_port=$port, master_user='copier',
  master_use_gtid=current_pos, master_connect_retry=1;" 'START SLAVE;' >/tmp/init.sql
if [ "$returns" ]; then
  # No setting keeps a primary from syncing a write that it never sends. It then needs a new copy.
  mariadbd "$@" --read-only --skip-slave-start 2>&1 | tee /tmp/log &
  until grep -qs 'fatal error 1236' /tmp/log; do sleep 1; done
  touch /data/db/diverged
  exit 1
fi
mariadbd "$@" --read-only &
server=$!
outlive_peer 3306
kill $server
wait $server
echo 'RESET SLAVE ALL;' >/tmp/init.sql
# Only a start of the container reads the ConfigMap, so a change of the running server is kept here.
[ -e /data/db/changed ] && cat /data/db/changed >>/tmp/my.cnf
exec mariadbd "$@" --skip-slave-start
"""
POSTGRESQL = """
export PGDATA=/data/db PGUSER=postgres PGHOST=/tmp
if [ $MEMBERS = 1 ] && [ "$returns" ]; then
  exec postgres
elif [ $HOSTNAME = db-0 ] && [ ! "$returns" ]; then
  initdb --no-locale --no-sync --wal-segsize=1 -U postgres
  printf 'host %s all all trust\\n' all replication >>$PGDATA/pg_hba.conf
  printf '%s\\n' "listen_addresses = '*'" "unix_socket_directories = '/tmp'" 'shared_buffers = 16MB' \\
    'wal_writer_delay = 2s' "include '/tmp/settings'" >>$PGDATA/postgresql.conf
  postgres &
  until PGOPTIONS='-c synchronous_commit=local' psql -c 'CREATE ROLE copier LOGIN REPLICATION'
  do sleep 1; done
  wait
fi
find_peer
until rm -rf $PGDATA; pg_basebackup -h $peer -U copier -c fast -R -D $PGDATA; do sleep 1; done
postgres &
outlive_peer 5432
pg_ctl promote
wait
"""  # noqa: E501
REDIS = "exec redis-server /tmp/settings --dir /data --protected-mode no"
MONGODB = """
[ "$returns" ] || [ $HOSTNAME != db-0 ] || until
  (echo $INITIATE | base64 -d; sleep 1) | nc -w 2 127.0.0.1 27017 | grep -q 'already initialized'
do sleep 1; done &
exec mongod --replSet=shop --bind_ip_all --dbpath=/data --nounixsocket --journalCommitInterval=500
"""
SCRIPTS = {"mysql": MARIADB, "postgresql": POSTGRESQL, "redis": REDIS, "mongodb": MONGODB}


def image_flags(engine):
    """The flags with which `image build-rootfs` adds a server of this machine."""
    if engine == "mysql":
        prefix = Path(require_tool("mariadbd")).resolve().parents[1]
        tables = prefix.glob("share/m*/m*_system_tables*.sql")
        return ["--program=mariadbd", *(f"--include={path}" for path in tables)]
    if engine == "postgresql":
        names = ("postgres", "initdb", "pg_ctl", "pg_basebackup", "psql")
        flags = [f"--program={postgresql_programs()}/{name}" for name in names]
        output = subprocess.check_output(["pg_config", "--pkglibdir", "--sharedir"], text=True)
        lib, share = output.split()
        libraries = (
            f"{lib}/{name}.so" for name in ("plpgsql", "dict_snowball", "libpqwalreceiver")
        )
        return [*flags, *(f"--include={path}" for path in (*libraries, share))]
    programs = {"redis": ("redis-server", "redis-cli"), "mongodb": ("mongod",)}[engine]
    return [f"--program={name}" for name in programs]


def manifests(engine, members, wanted, variables):
    """The objects of a database with the settings `wanted`, which may include Sentinel's."""
    separator = ENGINES[engine].separator
    lines = [f"{name}{separator}{value}" for name, value in wanted.items() if name != DOWN_AFTER]
    data = {"SETTINGS": "\n".join(lines), "MEMBERS": str(members), **variables}
    data["DOWN_AFTER"] = wanted.get(DOWN_AFTER, "")
    if engine == "mongodb":
        hosts = [{"_id": n, "host": f"db-{n}.peers:27017"} for n in range(members)]
        config = {"_id": "shop", "members": hosts}
        initiate = message({"replSetInitiate": config | yaml.safe_load(data["SETTINGS"])})
        data["INITIATE"] = base64.b64encode(initiate).decode()
    peers, sentinel, servers, sentinels = yaml.safe_load_all(SERVERS)
    servers["spec"]["replicas"] = members
    pod = servers["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    port = truth.PORTS[engine]
    container["name"] = "db"
    container["ports"] = [{"containerPort": port}]
    container["envFrom"] = [{"configMapRef": {"name": "settings"}}]
    container["readinessProbe"] = {"tcpSocket": {"port": port}, "periodSeconds": 1}
    script = SCRIPTS[engine]
    others = []
    if engine == "redis" and members > 1:
        script = container["args"][0].replace("--appendonly yes --appendfsync always", "")
        script = script.replace("redis-server", "redis-server /tmp/settings")
        (watcher,) = sentinels["spec"]["template"]["spec"]["containers"]
        watcher["args"] = [watcher["args"][0].replace("g 3000", "g $(DOWN_AFTER)")]
        watcher["envFrom"] = container["envFrom"]
        others = [sentinel, sentinels]
    elif engine != "redis":
        script = PRELUDE + script
    if engine == "redis":
        script = PRELUDE.splitlines()[1] + "\n" + script
    if engine == "postgresql":
        pod["securityContext"] = {"runAsUser": NOBODY, "runAsGroup": NOBODY}
    container["args"] = [script.replace("$$", "$$$$")]  # Kubernetes reads `$$` as `$`
    settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}
    return [{**settings, "data": data}, peers, servers, *others]


def change_mysql(port, settings):
    import pymysql

    cursor = pymysql.connect(host=truth.HOST, port=port, user="root").cursor()
    for name, value in settings.items():
        cursor.execute(f"SET GLOBAL {name} = {value}")
    lines = "".join(f"{name} = {value}\n" for name, value in settings.items())
    cursor.execute("SELECT %s INTO DUMPFILE '/data/db/changed'", [lines])
    if cursor.execute("SHOW SLAVE STATUS"):
        cursor.execute("STOP SLAVE")
        cursor.execute("START SLAVE")


def change_postgresql(port, settings):
    import psycopg2

    connection = psycopg2.connect(host=truth.HOST, port=port, user="postgres")
    connection.autocommit = True
    for name, value in settings.items():
        connection.cursor().execute(f"ALTER SYSTEM SET {name} = {value}")
    connection.cursor().execute("SELECT pg_reload_conf()")


def change_redis(port, settings):
    import redis

    for name, value in settings.items():
        redis.Redis(truth.HOST, port, protocol=2).config_set(name, value)


def change_sentinels(settings):
    subprocess.run(["kubectl", "rollout", "status", "statefulset/sentinel"], check=True)
    command = ["redis-cli", "-e", "-p", "26379", "sentinel", "set", "g"]
    command += itertools.chain(*settings.items())
    for number in range(3):
        subprocess.run(["kubectl", "exec", f"sentinel-{number}", "--", *command], check=True)


def change_mongodb(port, settings):
    import pymongo

    admin = pymongo.MongoClient(truth.HOST, port, directConnection=True).admin
    while not admin.command("hello")["isWritablePrimary"]:  # the setup's timeout ends this
        time.sleep(0.5)
    config = admin.command("replSetGetConfig")["config"]
    config |= {name: yaml.safe_load(value) for name, value in settings.items()}
    admin.command("replSetReconfig", {**config, "version": config["version"] + 1})


CHANGES = {
    "mysql": change_mysql,
    "postgresql": change_postgresql,
    "redis": change_redis,
    "mongodb": change_mongodb,
}
"""By engine, the function that changes the settings of a running server on a local port."""
