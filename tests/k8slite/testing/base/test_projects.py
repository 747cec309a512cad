"""What is read from the manifests of a project, and from the output of its operator."""

import pytest

from k8slite.lab.objects import manifests
from k8slite.lab.objects.manifests import read_manifests
from k8slite.lab.worlds.fixtures.projects import prepared_setup, webhook_ports, webhook_services
from k8slite.lab.worlds.fixtures.start_failures import cause_of, last_error

PROJECT = """
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: hooks}
webhooks:
- clientConfig: {service: {namespace: system, name: hooks}}
- clientConfig: {service: {namespace: system, name: hooks, port: 444}}
- clientConfig: {service: {namespace: system, name: hooks, port: 445}}
- clientConfig: {service: {namespace: system, name: outside}}
- clientConfig: {url: "https://localhost/"}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: issuers.cert-manager.io}
spec:
  conversion: {webhook: {clientConfig: {caBundle: Cg==, service: {namespace: other, name: lacks}}}}
---
apiVersion: v1
kind: Service
metadata: {name: hooks, namespace: system}
spec:
  selector: {app: manager}
  ports: [{port: 443, targetPort: https}, {port: 444, targetPort: 10251}, {port: 445}]
---
apiVersion: v1
kind: Service
metadata: {name: outside, namespace: system}
spec: {type: ExternalName, externalName: localhost}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: manager, namespace: system}
spec:
  template:
    metadata: {labels: {app: manager}}
    spec: {containers: [{ports: [{name: https, containerPort: 10250}]}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: database, namespace: system}
spec: {template: {metadata: {labels: {app: database}}}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: other}}
---
{apiVersion: cert-manager.io/v1, kind: Issuer, metadata: {name: a}}
---
{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: a}}
---
{apiVersion: cert-manager.io/v1, kind: Certificate, metadata: {name: b}}
"""


def test_webhooks_lead_to_the_target_ports_of_their_services():
    objects = read_manifests(PROJECT)
    assert webhook_ports(objects, webhook_services(objects)) == {
        "other/lacks:443": 9443,
        "system/hooks:443": 10250,
        "system/hooks:444": 10251,
        "system/hooks:445": 445,
    }


def test_a_setup_gets_what_it_takes_for_granted():
    objects = read_manifests(PROJECT)
    prepared = prepared_setup(objects)
    names = [obj["metadata"]["name"] for obj in prepared]
    assert names[:2] == ["certificates.cert-manager.io", "system"]
    assert (len(prepared), prepared[-1]) == (len(objects) + 2, objects[0])
    deployments = [obj for obj in prepared if obj["kind"] == "Deployment"]
    assert [obj["spec"].get("replicas") for obj in deployments] == [0, None]
    assert "Cg==" not in str(prepared)
    assert objects == read_manifests(PROJECT)


@pytest.mark.parametrize("wrong", ["3", "[3]", "{}", "[{clientConfig: {service: x}}]"])
def test_malformed_manifests_are_left_for_the_server_to_refuse(wrong):
    head = "{apiVersion: v1, metadata: {name: a}, kind:"
    kinds = "ValidatingWebhookConfiguration", "CustomResourceDefinition", "Service", "Deployment"
    objects = read_manifests([f"{head} {k}, webhooks: {wrong}, spec: {wrong}}}" for k in kinds])
    assert len(prepared_setup(objects)) == len(kinds)


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "a.yaml").write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}")
    (tmp_path / "kustomizeconfig.yaml").write_text("varReference: []")
    return tmp_path


@pytest.mark.slow
@pytest.mark.tool("kubectl")
def test_a_kustomization_is_built(directory):
    (file := directory / "kustomization.yaml").write_text("{namePrefix: x-, resources: [a.yaml]}")
    for source in (directory, file):
        assert [obj["metadata"]["name"] for obj in read_manifests(source)] == ["x-a"]
    file.write_text("resources: [missing.yaml]")
    with pytest.raises(ValueError, match=r"fails: .*missing\.yaml"):
        read_manifests(directory)


def test_without_kustomize_only_a_list_of_files_is_read(directory, monkeypatch):
    monkeypatch.setattr(manifests, "find_program", lambda _: None)
    (file := directory / "kustomization.yaml").write_text("resources: [a.yaml]")
    assert [obj["metadata"]["name"] for obj in read_manifests(directory)] == ["a"]
    for text in ("{namePrefix: x-, resources: [a.yaml]}", "resources: [..]", "[", "resources: 3"):
        file.write_text(text)
        with pytest.raises(ValueError, match="needs kustomize or kubectl"):
            read_manifests(directory)


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("error listening on :8081: listen tcp :8081: bind: address already in use", "its ports"),
        ("unable to find leader election namespace: not running in-cluster", "POD_NAMESPACE"),
        ("open /certs/tls.crt: no such file or directory", "serving-certs"),
        ('no matches for kind "Route" in version "route.openshift.io/v1"', "that definition"),
        ('pods is forbidden: User "system:serviceaccount:a:b" cannot list', "roles"),
        ("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT must be defined", "KUBECONFIG"),
        ("WATCH_NAMESPACE must be set", "variable"),
    ],
)
def test_a_failed_start_is_recognised(line, advice):
    assert advice in cause_of(f"starting\n{line}\nmain.main()\n").advice


def test_the_last_error_is_found_above_a_stack_trace():
    trace = "main.main\n\t/src/cmd/main.go:201\nruntime.main\n\t/go/src/runtime/proc.go:283\n"
    assert last_error(f"INFO starting\nERROR unable to start\n{trace}") == "ERROR unable to start"
    assert last_error("one\ntwo\nthree\n") == "three"


def test_a_sample_may_have_only_a_comment_as_its_spec():
    sample = "apiVersion: a/v1\nkind: A\nmetadata: {name: a}\nspec:\n  # no fields yet\n"
    assert "spec" not in read_manifests(sample)[0]


def test_an_unknown_failure_gets_no_advice():
    assert cause_of("panic: the field some_name is not set") is None
