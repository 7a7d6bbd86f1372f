"""Runs the examples of `docs/proxies.md` as printed, on real HAProxy and nginx.

Usage: `python -m acceptance.proxies MERIDIAN`.

`MERIDIAN_HAPROXY` and `MERIDIAN_NGINX` are the directories into which their Debian packages were unpacked. The script
has a network of its own, in which the addresses of the page belong to the loopback interface.
"""

import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.alone import alone
from harness.checks import claim, equal, eventually, holds, run
from harness.cluster import die_with_parent
from harness.installed import API_PORT, Installed
from harness.regions import EU

PAGE = Path(__file__).resolve().parents[2] / "docs" / "proxies.md"
NODE, PROXY = "10.0.2.10", "10.0.1.5"
# The client connects to the proxy's port 443 from this address, under a name in the node's certificate.
CLIENT, ENDPOINT = "127.0.0.1", "https://localhost"


def example(heading: str, language: str) -> str:
    """Returns the only block in this language below a heading."""
    section = re.split(r"^#+ ", PAGE.read_text(), flags=re.MULTILINE)
    (text,) = [text for text in section if text.startswith(f"{heading}\n")]
    (block,) = re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    return block


def lay_out_network() -> None:
    """Makes the page's addresses local. Connections to the node come from the proxy's address."""
    for command in (f"address add {PROXY} dev lo", f"route add local {NODE} dev lo src {PROXY}"):
        subprocess.run(["ip", *command.split()], check=True)


@contextmanager
def node(*settings: str) -> Iterator[Installed]:
    with Installed(BINARY, {EU: NODE}) as cluster:
        file = cluster.directory / EU / "node.toml"
        # The page's addresses take the place of those that `init` wrote.
        file.write_text(re.sub(r"\[ops\]\nlisten = .*\n", "", file.read_text()))
        for text in (example("Health checks", "toml"), *settings):
            cluster.configure(EU, text)
        cluster.start(EU)
        yield cluster


def is_listening() -> bool:
    with socket.socket() as tried:
        return tried.connect_ex((CLIENT, 443)) == 0


@contextmanager
def running(root: str, program: str, *arguments: str) -> Iterator[Path]:
    """Runs a proxy of an unpacked package. Yields the file with its output."""
    libraries = ":".join(map(str, Path(root).glob("usr/lib/*-linux-gnu")))
    log = Path(arguments[-1]).with_suffix(".log")
    with open(log, "w") as output:
        command, environment = [f"{root}/usr/sbin/{program}", *arguments], {"LD_LIBRARY_PATH": libraries}
        proxy = subprocess.Popen(command, env=environment, stdout=output, stderr=output, preexec_fn=die_with_parent)
    try:
        eventually(f"{program} listens or ends", lambda: proxy.poll() is not None or is_listening())
        holds(proxy.poll() is None, log.read_text())
        yield log
    finally:
        proxy.kill()
        proxy.wait()


@contextmanager
def nginx(cluster: Installed, text: str) -> Iterator[Path]:
    """Runs nginx with an example, after the lines that the nginx.conf of a distribution has."""
    root, work = os.environ["MERIDIAN_NGINX"], Path(cluster.work.name)
    head = f"load_module {root}/usr/lib/nginx/modules/ngx_stream_module.so;\ndaemon off;\nmaster_process off;\n"
    head += f"user root;\npid {work}/nginx.pid;\nevents {{}}\n"
    if not text.startswith("stream"):
        paths = "".join(f"{kind}_temp_path {work};\n" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        text = f"http {{\naccess_log off;\n{paths}{text}}}\n"
    # Relative paths start at the directory of nginx.conf.
    node_files = cluster.directory / EU
    files = {"kms.pem": node_files / "node.pem", "kms-key.pem": node_files / "node-key.pem"}
    for name, file in {**files, "meridian-ca.pem": cluster.authority}.items():
        (work / name).write_bytes(file.read_bytes())
    (work / "nginx.conf").write_text(head + text)
    with running(root, "nginx", "-c", str(work / "nginx.conf")) as log:
        yield log


def round_trip(cluster: Installed) -> dict[str, Any]:
    """Encrypts and decrypts through the proxy. Returns the audit record of the decryption."""
    kms = cluster.client("kms", EU, ENDPOINT)
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    blob = kms.encrypt(KeyId=key_id, Plaintext=b"through a proxy")["CiphertextBlob"]
    equal(kms.decrypt(CiphertextBlob=blob)["Plaintext"], b"through a proxy")
    wanted = [{"AttributeKey": "EventName", "AttributeValue": "Decrypt"}]
    (event,) = cluster.client("cloudtrail", EU, ENDPOINT).lookup_events(LookupAttributes=wanted)["Events"]
    return json.loads(event["CloudTrailEvent"])


@claim
def haproxy_names_the_client_and_notices_a_stop_while_the_node_still_serves() -> None:
    with node(example("The PROXY protocol", "toml"), example("Stopping a node", "toml")) as cluster:
        file = Path(cluster.work.name) / "haproxy.cfg"
        file.write_text(example("HAProxy", "haproxy"))
        with running(os.environ["MERIDIAN_HAPROXY"], "haproxy", "-db", "-f", str(file)) as log:
            equal(round_trip(cluster)["sourceIPAddress"], CLIENT)
            cluster.nodes[EU].send_signal(signal.SIGTERM)
            eventually("HAProxy takes the node out", lambda: "is DOWN" in log.read_text())
            holds("code: 503" in log.read_text(), log.read_text())
            holds(cluster.nodes[EU].poll() is None, "the drain time of the page is too short for its checks")


@claim
def nginx_passes_tls_through_and_names_the_client() -> None:
    with node(example("The PROXY protocol", "toml")) as cluster, nginx(cluster, example("nginx", "nginx")):
        equal(round_trip(cluster)["sourceIPAddress"], CLIENT)


@claim
def nginx_ends_tls_and_reaches_the_node_with_its_default_versions() -> None:
    with node() as cluster, nginx(cluster, example("nginx that ends TLS", "nginx")):
        record = round_trip(cluster)
        equal(record["sourceIPAddress"], PROXY)


@claim
def only_the_api_accepts_tls_1_2_and_only_with_forward_secrecy() -> None:
    with node() as cluster:
        context = ssl.create_default_context(cafile=cluster.authority)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        with context.wrap_socket(socket.create_connection((NODE, API_PORT)), server_hostname=NODE) as connection:
            holds(connection.cipher()[0].startswith("ECDHE-"), str(connection.cipher()))
        context.load_cert_chain(cluster.directory / "operator.pem", cluster.directory / "operator-key.pem")
        try:
            context.wrap_socket(socket.create_connection((NODE, API_PORT + 10)), server_hostname=NODE).close()
            refusal = "none"
        except ssl.SSLError as error:
            refusal = error.reason
        equal(refusal, "TLSV1_ALERT_PROTOCOL_VERSION", "the port for other Regions")


if __name__ == "__main__":
    alone("acceptance.proxies")
    BINARY = sys.argv[1]
    lay_out_network()
    sys.exit(run(f"the examples of proxies, {BINARY}"))
