"""Plain etcd members, on which a printed runbook is followed as an operator would. No k8slite.

Each machine has a network namespace with the runbook's address, and a data directory that is a
mount point, as on a disk of its own. Its etcd must answer where kubeadm's pods look for it.
"""

import datetime
import ipaddress
import json
import os
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack, contextmanager

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

ADDRESSES = {number: f"192.0.2.{number}0" for number in range(1, 6)}
HEADING = re.compile(r"# on (?P<machine>[^:]+): (?P<words>.*)")
STEP_SECONDS = 120
LOCAL = "https://127.0.0.1:2379"
METRICS = "http://127.0.0.1:2381"


def write_certificate(directory):
    """Write one self-signed certificate for all machines, and return its variables."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=etcd")
    now = datetime.datetime.now(datetime.UTC)
    day = datetime.timedelta(days=1)
    addresses = [x509.IPAddress(ipaddress.ip_address(text)) for text in ADDRESSES.values()]
    addresses.append(x509.IPAddress(ipaddress.ip_address("127.0.0.1")))
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - day, now + day)
        .add_extension(x509.SubjectAlternativeName(addresses), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    public = directory / "etcd.crt"
    public.write_bytes(certificate.public_bytes(pem))
    secret = directory / "etcd.key"
    plain = serialization.NoEncryption()
    secret.write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain))
    variables = {"ETCDCTL_CACERT": public, "ETCDCTL_CERT": public, "ETCDCTL_KEY": secret}
    for side in ("ETCD", "ETCD_PEER"):
        variables[f"{side}_TRUSTED_CA_FILE"] = variables[f"{side}_CERT_FILE"] = public
        variables[f"{side}_KEY_FILE"] = secret
    return {variable: str(path) for variable, path in variables.items()}


def instructions_in(printed):
    """Split a command's output into the machine, the words and the commands of each step."""
    found = []
    for line in re.findall(r"^ {11}(\S.*)", printed, re.MULTILINE):
        if heading := HEADING.fullmatch(line):
            found.append((heading["machine"], heading["words"], []))
        elif found and not line.startswith("#"):
            found[-1][2].append(line)
    return found


class Machines:
    def __init__(self, directory, processes, programs):
        self.directory = directory
        self.processes = processes
        self.tls = write_certificate(directory)
        self.programs = dict.fromkeys(ADDRESSES, programs)
        self.new_programs = None
        self.running = {}

    def home(self, number):
        path = self.directory / f"control-plane-{number}"
        path.mkdir(exist_ok=True)
        return path

    def _shell(self, number, script):
        path = f"{self.programs[number]}{os.pathsep}{os.environ['PATH']}"
        environment = {"PATH": path, "DATA_DIR": str(self.home(number) / "etcd"), **self.tls}
        enter = entering(self.processes[number], "--mount", f"--wd={self.home(number)}")
        return {"args": [*enter, "sh", "-c", f"set -eu\n{script}"], "env": environment}

    def run(self, number, script):
        done = subprocess.run(
            **self._shell(number, script), capture_output=True, text=True, timeout=STEP_SECONDS
        )
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout

    def start(self, number, command):
        assert number not in self.running, "the runbook starts an etcd that still runs"
        with (self.home(number) / "etcd.log").open("a") as log:
            shell = self._shell(number, f"exec {command}")
            self.running[number] = subprocess.Popen(**shell, stdout=log, stderr=log)

    def stop(self, number, *, kill=False):
        if process := self.running.pop(number, None):
            (process.kill if kill else process.terminate)()
            process.wait()

    def found(self, count):
        """Start the cluster on which the first runbook is followed."""
        peers = {n: f"https://{ADDRESSES[n]}:2380" for n in range(1, count + 1)}
        cluster = ",".join(f"raftkv-{number}={url}" for number, url in peers.items())
        for number, peer in peers.items():
            client = f"https://{ADDRESSES[number]}:2379"
            self.start(
                number,
                f'etcd --name=raftkv-{number} --data-dir="$DATA_DIR" --initial-cluster={cluster} '
                f"--listen-peer-urls={peer} --initial-advertise-peer-urls={peer} "
                f"--listen-client-urls={LOCAL},{client} --advertise-client-urls={client} "
                f"--listen-metrics-urls={METRICS}",
            )
        for number in peers:
            self.etcdctl(number, "endpoint health")

    def follow(self, printed):
        """Run each command unchanged. Of the steps without one, make those that concern etcd."""
        instructions = instructions_in(printed)
        assert instructions, printed
        for machine, words, commands in instructions:
            print(f"[{machine}] {words}", *(f"$ {command}" for command in commands), sep="\n")
            for number in map(int, re.findall(r"control-plane-(\d)", machine)):
                if words.startswith("start etcd"):
                    self.start(number, *commands)
                elif commands:
                    print(self.run(number, "\n".join(commands)), end="")
                elif re.match(r"stop .*\betcd\b", words):
                    self.stop(number)
                elif "install the other etcd" in words:
                    self.programs[number] = self.new_programs
                elif copy := re.search(r"copy (\S+),", words):
                    shutil.copy(self.directory / copy[1], self.home(number))

    def etcdctl(self, number, words):
        command = f"etcdctl --endpoints=https://{ADDRESSES[number]}:2379 {words}"
        return self.run(number, f"until {command}; do sleep 1; done")

    def voters(self):
        """Return the IDs of the voters by name, after checking that exactly these members serve."""
        lists = [self.etcdctl(number, "member list -w json") for number in self.running]
        first, *others = (json.loads(text)["members"] for text in lists)
        assert all(other == first for other in others)
        voters = {member["name"]: member["ID"] for member in first if not member.get("isLearner")}
        assert sorted(voters) == [f"raftkv-{number}" for number in sorted(self.running)]
        probe = f"import urllib.request as u; u.urlopen('{METRICS}/health')"
        for number in self.running:
            self.run(number, f"etcdctl --endpoints={LOCAL} endpoint health")
            self.run(number, f'{sys.executable} -c "{probe}"')
        return voters

    def keys(self):
        """Return the keys, after checking that every member has the same."""
        answers = {self.etcdctl(number, "get --prefix --keys-only ''") for number in self.running}
        (answer,) = answers
        return answer.split()


def entering(process, *flags):
    return ["nsenter", f"--target={process}", "-U", "-n", "--preserve-credentials", *flags]


@contextmanager
def namespaces(command, *setup):
    """Yield the ID of a process that has run these commands in the namespaces of `command`."""
    script = "; ".join(["ip link set lo up", *setup, "echo ready", "exec cat"])
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([*command, "sh", "-ec", script], **pipes) as process:
        assert process.stdout.readline() == b"ready\n"
        yield process.pid


@contextmanager
def plain_machines(directory, programs):
    """Yield machines that have etcd and its tools in the directory `programs`."""
    with ExitStack() as stack:
        bridge = "ip link add switch up type bridge"
        network = stack.enter_context(namespaces(["unshare", "-rn"], bridge))
        machines = Machines(directory, {}, programs)
        for number, address in ADDRESSES.items():
            data = machines.home(number) / "etcd"
            (data / "lost+found").mkdir(parents=True)
            machine = namespaces(
                [*entering(network), "unshare", "-nm"],
                f"mount --bind {data} {data}",
                f"ip link add eth0 up type veth peer name port{number} netns {network}",
                f"nsenter --target={network} -n ip link set port{number} up master switch",
                f"ip address add {address}/24 dev eth0",
            )
            machines.processes[number] = stack.enter_context(machine)
        try:
            yield machines
        finally:
            for number in list(machines.running):
                machines.stop(number, kill=True)
