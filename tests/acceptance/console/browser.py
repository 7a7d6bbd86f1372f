"""Drives Debian's Chromium through its WebDriver. Call `alone` first, so that it can reach no other machine."""

import base64
import json
import subprocess
import tempfile
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

from harness.checks import eventually, fail
from harness.cluster import die_with_parent

DRIVER_PORT = 21990
ARGUMENTS = [
    "--headless=new",
    # The sandbox does not start as root, which every process is in the namespaces of `alone`.
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--hide-scrollbars",
    "--no-first-run",
    "--no-pings",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-breakpad",
    "--disable-component-update",
    "--disable-default-apps",
    "--disable-domain-reliability",
    "--disable-sync",
    "--disable-features=AutofillServerCommunication,NetworkTimeServiceQuerying,OptimizationHints,Translate",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]
# From the WebDriver standard.
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
TAB, ENTER = "\ue004", "\ue007"
# Cancels the next click unless it reaches the given element. `unclicked` is set until one does.
CANCEL_STRAY_CLICK = """
window.unclicked = arguments[0];
const check = (event) => {
  if (event.composedPath().includes(window.unclicked)) window.unclicked = null;
  if (window.unclicked) {
    event.preventDefault();
    event.stopPropagation();
  }
};
document.addEventListener("click", check, { capture: true, once: true });
"""


class Replaced(AssertionError):
    """The page has replaced an element since it was found. The driver has done nothing with it."""


class Browser:
    """One window. `font` is the system's font, if that is installed."""

    def __init__(self, font: str = "DejaVu Sans") -> None:
        self.font = font

    def __enter__(self) -> Self:
        self.profile = tempfile.TemporaryDirectory(prefix="meridian-browser-", ignore_cleanup_errors=True)
        rule = f"<alias><family>sans-serif</family><prefer><family>{self.font}</family></prefer></alias>"
        Path(self.profile.name, ".fonts.conf").write_text(f"<fontconfig>{rule}</fontconfig>")
        command = ["chromedriver", f"--port={DRIVER_PORT}", "--silent"]
        self.driver = subprocess.Popen(
            command,
            preexec_fn=die_with_parent,
            env={"HOME": self.profile.name, "TMPDIR": self.profile.name, "PATH": "/usr/bin:/bin"},
        )
        self.url = f"http://127.0.0.1:{DRIVER_PORT}"
        eventually("the driver listens", self._listens)
        options = {"binary": "/usr/bin/chromium", "args": ARGUMENTS}
        wanted = {"goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "ALL"}}
        self.url += "/session/" + self._call("/session", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]
        self.resize(1280, 860)
        return self

    def __exit__(self, *_: object) -> None:
        self._call("", method="DELETE")
        self.driver.kill()
        self.driver.wait()
        self.profile.cleanup()

    def _listens(self) -> bool:
        try:
            return self._call("/status")["ready"]
        except urllib.error.URLError:
            return False

    def _call(self, path: str, body: dict[str, Any] | None = None, method: str | None = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120) as answer:
                return json.load(answer)["value"]
        except urllib.error.HTTPError as error:
            answer = json.load(error)["value"]
            if answer["error"] == "stale element reference":
                raise Replaced(answer["message"]) from None
            return fail(f"{path} {body}: {answer['message']}")

    def devtools(self, command: str, **parameters: Any) -> Any:
        return self._call("/goog/cdp/execute", {"cmd": command, "params": parameters})

    def open(self, url: str) -> None:
        self._call("/url", {"url": url})

    def location(self) -> str:
        return self._call("/url")

    def script(self, body: str, *arguments: Any) -> Any:
        return self._call("/execute/sync", {"script": body, "args": list(arguments)})

    def texts(self, selector: str) -> list[str]:
        """Returns the text of each matching element, with single spaces."""
        found = self.script("return Array.from(document.querySelectorAll(arguments[0]), e => e.textContent)", selector)
        return [" ".join(text.split()) for text in found]

    def shows(self, selector: str, text: str = "") -> None:
        """Waits until a matching element has this text in it."""
        try:
            eventually(f"{selector} shows {text!r}", lambda: any(text in found for found in self.texts(selector)))
        except AssertionError as error:
            error.add_note(f"{self.location()} shows: {self.texts('body')[0][:3000]}")
            raise

    def _act(self, selector: str, action: Callable[[str], bool]) -> None:
        """Finds an element and acts on it. These are two calls, between which a live page may draw that part again."""

        def has_acted() -> bool:
            self.shows(selector)
            element = self._call("/element", {"using": "css selector", "value": selector})[ELEMENT]
            try:
                return action(element)
            except Replaced:
                return False

        eventually(f"{selector} stays in its place", has_acted)

    def click(self, selector: str) -> None:
        """The driver clicks on a point. It reports success also if a live page has just moved the element away."""

        def has_clicked(element: str) -> bool:
            self.script(CANCEL_STRAY_CLICK, {ELEMENT: element})
            self._call(f"/element/{element}/click", {})
            return self.script("return !window.unclicked")

        self._act(selector, has_clicked)

    def type(self, selector: str, text: str) -> None:
        def has_typed(element: str) -> bool:
            self._call(f"/element/{element}/value", {"text": text})
            return True

        self._act(selector, has_typed)

    def press(self, key: str) -> None:
        strokes = [{"type": "keyDown", "value": key}, {"type": "keyUp", "value": key}]
        self._call("/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": strokes}]})

    def cookies(self) -> list[dict[str, Any]]:
        return self._call("/cookie")

    def log(self) -> list[str]:
        """Returns what the browser has logged since the last call."""
        return [entry["message"] for entry in self._call("/se/log", {"type": "browser"})]

    def resize(self, width: int, height: int) -> None:
        self.devtools(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False
        )

    def prefer(self, scheme: str) -> None:
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, width: int, height_max: int) -> bytes:
        """Returns the top of the page at this width, as PNG."""
        self.resize(width, 200)
        self.resize(width, min(self.script("return document.documentElement.scrollHeight"), height_max))
        return base64.b64decode(self.devtools("Page.captureScreenshot")["data"])
