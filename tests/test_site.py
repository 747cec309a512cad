"""The manual builds as a site whose links hold, and whose search needs no network."""

from __future__ import annotations

import importlib
import json
import re
import shutil
from pathlib import Path

import pytest

from k8slite.codegen.site import INDEX, build, copy_page, navigation
from tests.browser import open_browser

ROOT = Path(__file__).resolve().parents[1]


def checkout(root: Path, guide: str) -> Path:
    """A small checkout whose guide has this text."""
    files = {
        "README.md": "# Home\n\n## Quick start\n",
        "docs/README.md": "# Manual\n\n[Home](../README.md)\n\n## Steps\n\n- [Guide](guide.md)\n",
        "docs/guide.md": f"# Guide\n\n{guide}\n",
        "docs/reference/api.md": "# API\n",
        "examples/web/app.yaml": "text: '[no link](missing.md) <b>'\n",
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    shutil.copy(ROOT / "docs/site.yml", root / "docs")
    return root


def test_every_page_of_the_manual_is_in_the_menu_once(tmp_path: Path) -> None:
    copy_page(ROOT, ROOT / INDEX, tmp_path)
    menu = json.dumps(navigation((ROOT / INDEX).read_text(), []))
    listed = re.findall(r'"([^"]+\.md)"', menu)
    assert all((tmp_path / name).is_file() for name in listed)
    in_docs = sorted(ROOT / name for name in listed if name.startswith("docs/"))
    assert in_docs == sorted(ROOT.glob("docs/**/*.md"))


def test_a_subsection_of_the_index_becomes_a_submenu() -> None:
    index = "# Manual\n\n## Use\n\n- [A](a.md)\n\n### More\n\n- [B](more/b.md): text\n"
    submenu = {"More": [{"B": "docs/more/b.md"}]}
    assert navigation(index, [])[-1] == {"Use": [{"A": "docs/a.md"}, submenu]}


def test_the_menu_lists_the_python_modules_beside_the_api_page() -> None:
    modules = [{"netsim": "docs/reference/netsim.md"}]
    menu = navigation((ROOT / INDEX).read_text(), modules)
    assert json.dumps(menu).count(json.dumps({"Python modules": modules})) == 1


@pytest.mark.slow
def test_links_that_leave_the_manual_lead_to_pages_of_the_site(tmp_path: Path) -> None:
    guide = "[a](../README.md#quick-start) [b](../examples) `x[0](y)`\n\n| A |\n|---|\n| `a\\|b` |"
    build(checkout(tmp_path, guide), tmp_path / "out")
    html = tmp_path / "out/html"
    page = (html / "docs/guide.html").read_text()
    assert 'href="../index.html#quick-start"' in page
    assert 'href="../examples.html"' in page
    assert "<td><code>a|b</code></td>" in page
    assert 'href="web/app.yaml.html"' in (html / "examples/web.html").read_text()
    shown = re.sub(r"<[^>]*>", "", (html / "examples/web/app.yaml.html").read_text())
    assert "[no link](missing.md) &lt;b&gt;" in shown


@pytest.mark.mostly_long(1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("link", "message"),
    [
        ("gone.md", "docs/guide.md links to gone.md"),
        ("../..", "not in the checkout"),
        ("../README.md#gone", r"(?s)anchor does not exist.*docs/guide.md:3"),
    ],
)
def test_a_broken_link_fails_the_build(tmp_path: Path, link: str, message: str) -> None:
    with pytest.raises(ValueError, match=message) as raised:
        build(checkout(tmp_path, f"[a]({link})"), tmp_path / "out")
    assert "Traceback" not in str(raised.value)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    out = tmp_path_factory.mktemp("site")
    build(ROOT, out)
    return out / "html"


@pytest.mark.long
def test_the_site_documents_every_declared_name(site: Path) -> None:
    reference = site.glob("docs/reference/*.html")
    pages = [page for page in reference if "Introduction and" in page.read_text()]
    assert {"k8slite.testing", "raftkv.client", "netsim"} <= {page.stem for page in pages}
    for page in pages:
        headings = set(re.findall(r'<h2 id="([\w.]+)"', page.read_text()))
        names = importlib.import_module(page.stem).__all__
        assert headings == {f"{page.stem}.{name}" for name in names}


@pytest.mark.long
@pytest.mark.tool("chromium")
def test_the_search_works_from_files_without_a_network(site: Path) -> None:
    dialog = "[...document.querySelectorAll('body > *')].find(each => each.shadowRoot)?.shadowRoot"
    with open_browser() as browser:
        browser.resize(1440, 1000)
        browser.call("Page.navigate", url=(site / "docs/index.html").as_uri())
        browser.wait(f"!!{dialog}")
        browser.click(".md-search__button")
        browser.wait(f"{dialog}.activeElement?.tagName === 'INPUT'")
        browser.call("Input.insertText", text="lost majority")
        browser.wait(f"!!{dialog}.querySelector('a[href$=\"#after-the-loss-of-a-majority\"]')")
        assert browser.problems == []
        assert [url for url in browser.requested if not url.startswith("file:")] == []
