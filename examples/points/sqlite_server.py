"""A set of numbers in SQLite. It stops at the first error of the database."""

import json
import os
import sqlite3
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

database = sqlite3.connect("/data/numbers.db", isolation_level=None)
database.execute("PRAGMA synchronous = FULL")
database.execute(f"PRAGMA journal_mode = {os.environ['JOURNAL']}")
database.execute("PRAGMA wal_autocheckpoint = 40")
database.execute("CREATE TABLE IF NOT EXISTS numbers (number INTEGER)")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        _, operation, *argument = self.path.split("/")
        query = "INSERT INTO numbers VALUES (?)" if operation == "add" else "SELECT * FROM numbers"
        try:
            numbers = [number for (number,) in database.execute(query, argument)]
        except sqlite3.Error as error:
            sys.exit(f"fatal: {error}")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(numbers).encode())

    def log_message(self, *arguments):
        pass


HTTPServer(("", 8080), Handler).serve_forever()
