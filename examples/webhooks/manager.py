"""An operator with a validating and a conversion webhook, which writes a ConfigMap for a Greeting.

It imitates a Kubebuilder project's Go manager, with the same defaults: webhooks on port 9443,
probes on port 8081, and the certificate in $TMPDIR/k8s-webhook-server/serving-certs.
"""

import json
import logging
import ssl
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from lightkube import ApiError, Client
from lightkube.generic_resource import create_namespaced_resource

Greeting = create_namespaced_resource("example.com", "v1", "Greeting", "greetings")
ConfigMap = create_namespaced_resource("", "v1", "ConfigMap", "configmaps")
FIELDS = {"example.com/v1": "message", "example.com/v2": "text"}


def validate(request):
    if request["object"]["spec"]["message"].isupper():
        return {"allowed": False, "status": {"code": 403, "message": "a greeting must not shout"}}
    return {"allowed": True}


def convert(request):
    version = request["desiredAPIVersion"]
    for obj in request["objects"]:
        obj["spec"] = {FIELDS[version]: obj["spec"][FIELDS[obj["apiVersion"]]]}
        obj["apiVersion"] = version
    return {"result": {"status": "Success"}, "convertedObjects": request["objects"]}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer({"ready": True})

    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        webhook = convert if review["kind"] == "ConversionReview" else validate
        self.answer({**review, "response": {"uid": request["uid"], **webhook(request)}})

    def answer(self, document):
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def serve():
    directory = f"{tempfile.gettempdir()}/k8s-webhook-server/serving-certs"
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{directory}/tls.crt", f"{directory}/tls.key")
    probes, webhooks = (ThreadingHTTPServer(("", port), Handler) for port in (8081, 9443))
    webhooks.socket = tls.wrap_socket(webhooks.socket, server_side=True)
    for server in (probes, webhooks):
        threading.Thread(target=server.serve_forever, daemon=True).start()


def reconcile(client, name, namespace):
    try:
        greeting = client.get(Greeting, name, namespace=namespace)
    except ApiError as error:
        if error.status.code == 404:
            return  # the garbage collector deletes its ConfigMap
        raise
    owner = {"apiVersion": "example.com/v1", "kind": "Greeting", "name": name}
    owner["uid"] = greeting.metadata.uid
    metadata = {"name": name, "namespace": namespace, "ownerReferences": [owner]}
    child = {"metadata": metadata, "data": greeting["spec"]}
    client.apply(ConfigMap.from_dict({"apiVersion": "v1", "kind": "ConfigMap", **child}))
    status = {"observedGeneration": greeting.metadata.generation}
    if greeting.get("status") != status:
        client.apply(Greeting.Status(status=status), name, namespace=namespace)


def main():
    serve()
    client = Client(field_manager="greetings")
    while True:
        try:
            for _, greeting in client.watch(Greeting, namespace="*"):
                reconcile(client, greeting.metadata.name, greeting.metadata.namespace)
        except Exception as error:  # a new watch begins with all objects, so nothing is lost
            logging.warning("starting again after %r", error)
            time.sleep(0.2)


if __name__ == "__main__":
    main()
