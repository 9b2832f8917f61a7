"""An outboxd project with the settings that `init` writes, whose plugins send signed webhooks to a receiver on loopback."""

import base64
import json
import shutil
import tempfile
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from databases import free_port, output, spawn

HERE = Path(__file__).resolve().parent
KEY = "the benchmark's key of 32 bytes."
ORDERED = "ordered = true\n"
SUBSCRIBER = 'subscribe = ["orders"]\n'
ENDPOINTS = 'endpoints.tenant = "{key}"\n'
TENANTS = 100


class Project:
    def __init__(self, stack: ExitStack, binary: str, response_ms_max: int = 0) -> None:
        self.binary = str(Path(binary).resolve())
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.folder.chmod(0o777)
        port = free_port()
        self.target = f"http://127.0.0.1:{port}"
        spawn(stack, ["node", str(HERE / "receiver.mjs"), str(port), str(response_ms_max)], self.folder)
        (self.folder / "key").write_text("whsec_" + base64.b64encode(KEY.encode()).decode())
        # An older binary, which may be measured for comparison, writes another line.
        self.outboxd("init", "new")
        lines = (self.folder / "new/outboxd.toml").read_text().splitlines()
        self.defaults = "\n".join(line for line in lines if line.startswith(("defaults", "relay.")))
        self.subscribers: set[str] = set()

    def outboxd(self, *arguments: str) -> None:
        output([self.binary, *arguments], self.folder)

    def migrate(self, url: str) -> None:
        """Creates the outbox, with an endpoint for each of the tenants k0, k1 and so on."""
        self.configure(url, {})
        self.outboxd("migrate")
        for tenant in range(TENANTS):
            self.outboxd("endpoints", "add", f"k{tenant}", f"{self.target}/k{tenant}")

    def configure(self, url: str, manifests: dict[str, str], settings: str = "", keys: str = "[]") -> None:
        """`manifests` has the keys of each plugin. The plugin `script` is a JavaScript source file."""
        (self.folder / "outboxd.toml").write_text(
            f'database = "{url}"\nadmin = "off"\n{self.defaults}\nsandbox.private_networks = ["127.0.0.0/8"]\n'
            f'secrets.KEY.file = "key"\nendpoint_keys = {keys}\n{settings}\n'
        )
        plugins = self.folder / "plugins"
        shutil.rmtree(plugins, ignore_errors=True)
        plugins.mkdir()
        # Unless they are disabled, the subscribers of earlier workloads get copies for ten more minutes.
        for name in self.subscribers - manifests.keys():
            (plugins / f"_{name}.toml").touch()
        self.subscribers |= {name for name, manifest in manifests.items() if SUBSCRIBER in manifest}
        for name, manifest in manifests.items():
            if "endpoints" not in manifest:
                manifest += f'grants.secrets.KEY = []\nsettings.secret = "KEY"\nsettings.url = "{self.target}/{name}"\n'
            if name == "script":
                shutil.copy(HERE.parent / "handlers/webhook.js", plugins / "script.js")
            else:
                manifest += 'component = "builtin:webhook"\n'
            (plugins / f"{name}.toml").write_text(f'{manifest}grants.hosts = ["{self.target}"]\n')

    def received(self, method: str = "GET") -> dict[str, float]:
        """Returns the receiver's counts. DELETE resets them."""
        with urllib.request.urlopen(urllib.request.Request(self.target, method=method)) as response:
            return json.load(response)
