import pytest


@pytest.fixture(autouse=True, scope="package")
def _own_home(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("K8SLITE_HOME", str(tmp_path_factory.mktemp("home")))
        yield
