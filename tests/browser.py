"""Drives a headless Chromium through its DevTools protocol, over a pair of pipes."""

from __future__ import annotations

import base64
import contextlib
import fcntl
import json
import os
import select
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

PATIENCE = 60.0
FLAGS = (
    "--headless", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe", "--no-first-run",
    "--disable-background-networking", "--disable-component-update", "--disable-sync",
    "--disable-dev-shm-usage", "--disable-breakpad", "--no-proxy-server", "--hide-scrollbars",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
)  # fmt: skip


class Browser:
    """One tab. `problems` collects exceptions and console errors, such as those of the policy."""

    def __init__(self, commands: int, answers: int) -> None:
        self._commands, self._answers = commands, answers
        self._buffer = b""
        self._last_id = 0
        self._session = None
        self.problems = []
        self.requested = []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self._session = self.call("Target.attachToTarget", targetId=target, flatten=True)[
            "sessionId"
        ]
        for domain in ("Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")

    def call(self, method, **params):
        self._last_id += 1
        message = {"id": self._last_id, "method": method, "params": params}
        if self._session:
            message["sessionId"] = self._session
        os.write(self._commands, json.dumps(message).encode() + b"\0")
        while (answer := self._receive()).get("id") != self._last_id:
            self._notice(answer.get("method"), answer.get("params"))
        assert "error" not in answer, (method, answer)
        return answer["result"]

    def _receive(self):
        while b"\0" not in self._buffer:
            assert select.select([self._answers], [], [], PATIENCE)[0], "Chromium does not answer"
            data = os.read(self._answers, 1 << 20)
            assert data, "Chromium has ended"
            self._buffer += data
        message, _, self._buffer = self._buffer.partition(b"\0")
        return json.loads(message)

    def _notice(self, event, params):
        if event == "Runtime.exceptionThrown":
            details = params["exceptionDetails"]
            self.problems.append(details.get("exception", {}).get("description", details["text"]))
        elif event == "Log.entryAdded" and params["entry"]["level"] == "error":
            self.problems.append(params["entry"]["text"])
        elif event == "Network.requestWillBeSent" and not params["request"]["url"].startswith(
            "data:"
        ):
            self.requested.append(params["request"]["url"])

    def open(self, url, *, width=1280, height=1600, dark=False, scale=1):
        """Load a page, and wait until its viewer, if it has one, has drawn."""
        self.call("Page.navigate", url="about:blank")
        self.wait("location.href === 'about:blank'")
        self.problems.clear()
        self.requested.clear()
        self.resize(width, height, scale)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.call("Emulation.setEmulatedMedia", features=[scheme])
        self.call("Page.navigate", url=url)
        self.wait("location.href !== 'about:blank' && document.readyState === 'complete'")
        self.wait("!document.getElementById('canvas') || 'requests' in document.body.dataset")

    def resize(self, width, height, scale=1):
        metrics = {"width": width, "height": height, "deviceScaleFactor": scale, "mobile": False}
        self.call("Emulation.setDeviceMetricsOverride", **metrics)

    def evaluate(self, expression):
        answer = self.call(
            "Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True
        )
        assert "exceptionDetails" not in answer, (expression, answer["exceptionDetails"])
        return answer["result"].get("value")

    def wait(self, expression):
        deadline = time.monotonic() + PATIENCE
        while not (value := self.evaluate(expression)):
            assert time.monotonic() < deadline, (expression, self.problems, self.text("body"))
            assert not any("Error" in each for each in self.problems), self.problems
            time.sleep(0.05)
        return value

    def settle(self):
        """Wait until what was just done has been drawn."""
        self.evaluate("new Promise(r => requestAnimationFrame(() => requestAnimationFrame(r)))")

    def text(self, selector):
        return self.evaluate(f"document.querySelector({json.dumps(selector)})?.innerText")

    def wait_for_text(self, selector, text):
        element = f"document.querySelector({json.dumps(selector)})"
        self.wait(f"{element}?.textContent.includes({json.dumps(text)})")

    def box(self, selector):
        """Scroll to an element, and return its place in the window."""
        return self.wait(
            f"(e => (e?.scrollIntoView({{block: 'nearest'}}), e?.getBoundingClientRect().toJSON()))"
            f"(document.querySelector({json.dumps(selector)}))"
        )

    def mouse(self, action, x, y, count=1):
        button = "none" if action == "Moved" else "left"
        event = {"type": f"mouse{action}", "button": button, "clickCount": count}
        self.call("Input.dispatchMouseEvent", x=x, y=y, **event)

    def drag(self, start, end, count=1):
        for action, place in (("Moved", start), ("Pressed", start), ("Released", end)):
            self.mouse(action, *place, count)
        self.settle()

    def click(self, selector, count=1):
        """Click an element. A `count` of 2 makes it the second click of a double click."""
        box = self.box(selector)
        place = (box["x"] + min(box["width"] / 2, 20), box["y"] + min(box["height"] / 2, 10))
        self.drag(place, place, count)

    def press(self, *keys):
        for key in keys:
            text = {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
            self.call("Input.dispatchKeyEvent", type="keyDown", key=key, text=text)
            self.call("Input.dispatchKeyEvent", type="keyUp", key=key)
        self.settle()

    def enter(self, selector, text):
        """Replace the text of a field."""
        self.evaluate(f"document.querySelector({json.dumps(selector)}).select()")
        self.evaluate(f"document.querySelector({json.dumps(selector)}).focus()")
        self.call("Input.insertText", text=text)

    def is_cut_off(self, selector):
        """Whether some of an element's content can be reached only by scrolling sideways."""
        parts = json.dumps(f"html, {selector}, {selector} .scroll")
        return self.evaluate(
            f"[...document.querySelectorAll({parts})].some(e => e.scrollWidth > e.clientWidth + 1)"
        )

    def screenshot(self, path):
        self.settle()
        Path(path).write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))


def _high(fd):
    """Move a descriptor away from 3 and 4, which the child's ends must become."""
    moved = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 10)
    os.close(fd)
    return moved


@contextlib.contextmanager
def open_browser() -> Iterator[Browser]:
    (its_input, commands), (answers, its_output) = (map(_high, os.pipe()) for _ in range(2))
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        process = subprocess.Popen(
            [
                "bash",
                "-c",
                f'exec chromium "$@" 3<&{its_input} 4>&{its_output}',
                "-",
                *FLAGS,
                f"--user-data-dir={home}/profile",
            ],
            pass_fds=(its_input, its_output),
            env={"PATH": os.environ["PATH"], "HOME": home, "TMPDIR": home},
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        os.close(its_input)
        os.close(its_output)
        try:
            yield Browser(commands, answers)
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            os.close(commands)
            os.close(answers)
