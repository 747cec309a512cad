"""A set of numbers in a log that is rewritten now and then. $BUG plants a mistake in it."""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

BUG, REWRITE_EVERY = os.environ["BUG"], int(os.environ["REWRITE_EVERY"])
os.chdir(os.environ.get("K8SLITE_ROOT", "") + "/data")


def sync_directory():
    directory = os.open(".", os.O_RDONLY)
    os.fsync(directory)
    os.close(directory)


def replace(name, text):
    with open(f"{name}.new", "w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    if BUG == "deletes-first" and os.path.exists(name):
        os.remove(name)
    os.rename(f"{name}.new", name)
    sync_directory()


def append(number):
    with open("log", "ab", buffering=0) as log:
        line = b"%d\n" % number
        if log.write(line) < len(line) and BUG != "ignores-short-writes":
            raise OSError("a short write")
        try:
            os.fsync(log.fileno())
        except OSError:
            if BUG != "repeats-syncs":
                raise
            os.fsync(log.fileno())


def recover():
    if BUG == "trusts-its-lock-file":
        os.close(os.open("lock", os.O_CREAT | os.O_EXCL))
    if not os.path.exists("id") and BUG == "writes-its-id-in-place":
        with open("id", "w") as file:
            file.write("1")
            file.flush()
            os.fsync(file.fileno())
    elif not os.path.exists("id"):
        replace("id", "1")
    with open("id") as file:
        print("starting as", int(file.read()), flush=True)
    with open("log", "a+") as log:
        log.seek(0)
        whole = log.read().rpartition("\n")
        log.truncate(len(whole[0] + whole[1]))
        os.fsync(log.fileno())
    sync_directory()
    print("read", len(whole[0].split()), "numbers", flush=True)
    return [int(each) for each in whole[0].split()]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        _, operation, *arguments = self.path.split("/")
        try:
            for number in map(int, arguments):
                append(number)
                numbers.append(number)
            if operation == "rewrite" or (arguments and len(numbers) % REWRITE_EVERY == 0):
                replace("log", "".join(f"{each}\n" for each in numbers))
        except OSError as error:
            sys.exit(f"fatal: {error}")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(numbers if operation == "read" else None).encode())

    def log_message(self, *arguments):
        pass


numbers = recover()
HTTPServer(("", 8080), Handler).serve_forever()
