"""Installs three Regions, and follows the runbooks while the application calls. The faults hit its local Region."""

import base64
import json
import sys
import tomllib

import yaml

from harness.checks import claim, equal, eventually, holds
from harness.regions import AP, EU, US
from packages.tools import ROOT

from . import images, installation, judge, manual, node, prometheus
from .installation import PATIENCE_SECONDS, REGIONS, kms, until_healthy
from .judge import runbook
from .manual import RUNBOOKS, execute, follow, printed, step
from .node import HOME, shell

OFFLINE = "/media/offline"
SA = "sa-east-1"
ADDED_HOST = "peer-sae1.example.net"
S3_SERVER = f"{node.ADDRESS}:9000"
# 30 February, so that only the test starts a Job.
NEVER = "0 0 30 2 *"
LIMITS = ",".join(f"{part}resources.limits.memory=2Gi" for part in ["", "auditMirror.", "bucket."])
CRITICAL_ALERTS = 'ALERTS{alertstate="firing", severity="critical"}'
# The rows that the part `upgrade` runs.
UPGRADE_STEPS = ("`dpkg --install` of a new version, and the restart", "put the former program back")


def take_secrets_offline() -> None:
    follow("install.md", f"prod {OFFLINE}")


def bring_back(*files: str) -> None:
    shell(f"cd {OFFLINE}; cp --parents {' '.join(files)} {HOME}")


def set_values(region: str, values: str) -> None:
    shell(f"helm --kube-context {region} upgrade meridian deploy/helm/meridian --reuse-values --set '{values}'")
    shell(f"kubectl --context {region} rollout status statefulset meridian --timeout {PATIENCE_SECONDS}s")


def uid(resource: str) -> str:
    return node.get(US, resource)["metadata"]["uid"]


def check_single_region_key() -> None:
    """Decrypts with the key that only the local Region and its backups have, under the API's own name."""
    until_healthy()
    equal(kms(US, "decrypt --ciphertext-blob fileb://local.blob --query Plaintext"), "ZGF3bg==")


def for_local_region(page: str, text: str) -> str:
    """Returns a block whose example is eu-west-1, with the local Region in its place."""
    return printed(page, text).replace(EU, US)


@claim
def three_regions_are_installed_under_restricted() -> None:
    node.use_programs(images.PRESENT_PROGRAMS)
    installation.prepare()
    (HOME / "deploy").symlink_to(ROOT / "deploy")
    follow(RUNBOOKS, "meridian init")
    follow(RUNBOOKS, "install meridian deploy")
    installation.point_names()
    prometheus.start()
    until_healthy()

    key = kms(US, "create-key --query KeyMetadata.KeyId")
    blob = kms(US, f"encrypt --key-id {key} --plaintext dawn --query CiphertextBlob")
    shell(f"echo {blob} | base64 --decode >local.blob")
    step("node --check", US)
    holds(json.loads(step("journalctl", US).splitlines()[0])["level"], "the log has a line")


@claim
def the_application_uses_its_token_through_the_sidecar() -> None:
    installation.create_role_and_key()
    judge.start()


@claim
def the_application_works_without_the_sidecar_too() -> None:
    pod = yaml.safe_load(images.MANIFEST.read_text())["spec"]["template"]["spec"]
    additions = yaml.safe_load(printed("access.md", "AWS_CA_BUNDLE", "yaml"))
    [container] = pod["containers"]
    del pod["initContainers"]
    container["env"] = list({entry["name"]: entry for entry in container["env"] + additions["env"]}.values())
    container["volumeMounts"] += additions["volumeMounts"]

    metadata = {"name": "direct", "labels": {"app": "direct"}}
    (HOME / "direct.json").write_text(
        json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": pod})
    )
    shell("kubectl create --filename direct.json; kubectl wait pod/direct --for condition=Ready --timeout 4m")
    judge.check("app=direct")
    shell("kubectl delete pod direct --wait=false")


@runbook
def the_mirror_and_the_bucket_are_added_under_a_quota() -> None:
    (HOME / "s3/meridian-prod").mkdir(parents=True)
    node.serve(f"rclone serve s3 s3 --addr {S3_SERVER} --auth-key ACCESS_KEY,SECRET_KEY")
    remote = printed("backups.md", "[bucket]", "ini")
    (HOME / "rclone.conf").write_text(remote.replace("https://s3.example.net", f"http://{S3_SERVER}"))

    shell(f"kubectl --context {US} create quota memory --hard limits.memory=10Gi")
    set_values(US, LIMITS)
    for region in REGIONS:
        set_values(region, f"bucket.schedule={NEVER}")
        follow("backups.md", "bucket.existingSecret", region)
    until_healthy()
    follow(RUNBOOKS, "--from-file prod/mirror-operator", US)
    follow(RUNBOOKS, "auditMirror.existingSecret", US)

    shell(f"rm -rf {OFFLINE}; mkdir --parents {OFFLINE}")
    take_secrets_offline()


@runbook
def a_lost_pod_returns_with_its_keys() -> None:
    former = uid("pod/meridian-0")
    step("systemctl restart", US)
    holds(uid("pod/meridian-0") != former, "the pod is a new one")
    check_single_region_key()


@runbook
def a_region_without_a_pod_raises_a_critical_alert_and_an_application_starts_meanwhile() -> None:
    def instances() -> set[tuple[str, ...]]:
        return prometheus.query("meridian_raft_term", "instance")

    def alerts() -> set[tuple[str, ...]]:
        return prometheus.query(CRITICAL_ALERTS, "alertname", "region")

    eventually("the panels name each Region", lambda: instances() == {(region,) for region in REGIONS})
    eventually("no critical alert fires", lambda: not alerts())

    step("systemctl stop", US)
    shell("kubectl scale deployment orders --replicas 2; kubectl rollout status deployment orders --timeout 4m")
    judge.check()
    equal(eventually("a critical alert fires", alerts, PATIENCE_SECONDS), {("MeridianRegionMissing", US)})

    step("systemctl start", US)
    eventually("the alert ends", lambda: not alerts(), PATIENCE_SECONDS)


@runbook
def a_volume_is_enlarged_while_its_pod_runs() -> None:
    former = uid("pod/meridian-0")
    follow(RUNBOOKS, "patch pvc", US)
    shell(f"kubectl --context {US} rollout status statefulset meridian")

    template = node.get(US, "statefulset/meridian")["spec"]["volumeClaimTemplates"][0]
    for volume_claim in (template, node.get(US, "pvc/data-meridian-0")):
        equal(volume_claim["spec"]["resources"]["requests"], {"storage": "20Gi"})
    equal(uid("pod/meridian-0"), former, "the pod")


@runbook
def a_copy_of_the_backup_folder_passes_a_restore_test() -> None:
    step("copy the backup folder", US)
    command = f"meridian restore {US}.folder --identity {OFFLINE}/prod/backup-keys/identity.key --test"
    [report] = json.loads(shell(f"{command} --output json"))["regions"]
    equal((report["region"], report["keys_used"], report["aliases"]), (US, 2, 1))


@runbook
def a_region_that_lost_both_volumes_is_restored_from_the_bucket() -> None:
    step("audit archive")
    for region in REGIONS:
        step("copy to the bucket", region)
    shell(f"kubectl --context {US} create job mirror --from cronjob/meridian-mirror-bucket")
    shell(f"kubectl --context {US} wait job/mirror --for condition=Complete --timeout {PATIENCE_SECONDS}s")

    step("systemctl stop", US)
    step("mount an empty volume", US)
    step("the backup folder is lost", US)
    step("systemctl start", US)
    status = "meridian status --cluster prod || true"
    eventually("the Region is incomplete", lambda: "incomplete" in shell(status), PATIENCE_SECONDS)
    judge.check()

    bring_back("prod/backup-keys/identity.key")
    follow("backups.md", "rclone copy bucket:backups")
    follow("backups.md", "meridian restore fetched/backups")
    restore = for_local_region("lost-data.md", "eu-west-1.folder").splitlines()[-1]
    execute(restore.replace(f"{US}.folder", "fetched/backups"), US)
    shell("rm prod/backup-keys/identity.key")
    check_single_region_key()


@runbook
def a_region_that_lost_its_data_volume_restores_itself() -> None:
    former = uid("pvc/data-meridian-0")
    step("systemctl stop", US)
    step("mount an empty volume", US)
    step("systemctl start", US)
    check_single_region_key()
    holds(uid("pvc/data-meridian-0") != former, "the claim is a new one")


@runbook
def a_replaced_region_keeps_its_names_and_its_keys() -> None:
    def node_id() -> int:
        return tomllib.loads((HOME / "prod" / US / "node.toml").read_text())["node_id"]

    former = node_id()
    step("systemctl stop", US)
    bring_back("prod/ca/ca-key.pem", f"prod/{US}/root.key")
    follow(RUNBOOKS, "meridian region replace", US)
    holds(node_id() != former, "the node is a new one")
    check_single_region_key()
    take_secrets_offline()


def give_applications_the_ca() -> None:
    """Updates the ConfigMap, and waits until every sidecar has the file."""
    follow("agent.md", "application.yaml")
    shell("kubectl annotate pods --selector app=orders --overwrite files-changed=$RANDOM")
    for pod in shell("kubectl get pods --selector app=orders --output name").split():
        read = f"kubectl exec {pod} --container meridian-agent -- tar -C /etc/meridian -ch ca.pem | tar -xO"
        compare = f"{read} | cmp - prod/ca/ca.pem"
        eventually(f"{pod} has ca.pem", lambda compare=compare: node.succeeds(compare), PATIENCE_SECONDS)


def install_everywhere(row: str) -> None:
    for region in REGIONS:
        step(row, region)


def continue_ca_replacement() -> None:
    follow("certificates.md", "replace-authority prod --wait")


@runbook
def the_sidecars_follow_a_new_ca() -> None:
    former = (HOME / "prod/ca/ca.pem").read_text()
    follow("certificates.md", "replace-authority prod --begin")
    install_everywhere("install `ca.pem`")
    continue_ca_replacement()

    give_applications_the_ca()
    step("give the audit mirror a new directory")
    follow(RUNBOOKS, "--from-file prod/mirror-operator", US)
    continue_ca_replacement()

    install_everywhere("certificate and key")
    continue_ca_replacement()

    install_everywhere("install `ca.pem`")
    continue_ca_replacement()

    give_applications_the_ca()
    holds(former not in (HOME / "prod/ca/ca.pem").read_text(), "the former CA is no longer trusted")

    # Connections from before the change would hide a sidecar that lacks the new CA.
    for region in REGIONS:
        step("systemctl restart", region)
        until_healthy()
    check_single_region_key()


@runbook
def a_drill_passes() -> None:
    follow("drills.md", "kind: ResourceQuota")
    [row] = json.loads((HOME / "lost-region/drill.json").read_text())["impact"]["applications"]["rows"][-1:]
    equal([row["name"], row["outcome"]], ["role/orders", "recovered"], str(row))


@runbook
def the_cut_of_a_drill_ends_by_itself() -> None:
    shell("sed 's/activeDeadlineSeconds: 600/activeDeadlineSeconds: 20/' cut.sh | sh")
    shell(f"kubectl --context {US} wait pod/meridian-0 --for delete --timeout 1m")


@runbook
def the_files_of_a_node_that_does_not_run_can_be_fetched() -> None:
    follow(RUNBOOKS, "--copy-to", AP)
    follow(RUNBOOKS, "--back-up-to", AP)
    follow(RUNBOOKS, "delete pod meridian-stopped", AP)
    step("systemctl start", AP)

    shell(f"meridian restore {AP}.backup --identity {OFFLINE}/prod/backup-keys/identity.key --verify")
    shell(f"mkdir {AP}.data; mv {AP}.audit {AP}.data/audit; meridian audit verify --data-dir {AP}.data")


@runbook
def a_region_changes_its_root_key() -> None:
    take_secrets_offline()
    bring_back(f"prod/{US}/root.key")
    former_key = (HOME / "prod" / US / "root.key").read_text()
    settings = HOME / "prod" / US / "node.toml"
    former_settings = settings.read_text()

    settings.write_text(f'{former_settings}\n[previous_root_key]\nfile = "previous-root.key"\n')
    follow(RUNBOOKS, "openssl rand", US)
    is_done = f"(meridian status --cluster prod || true) | grep 'root key of {US} is done'"
    eventually("the change is done", lambda: node.succeeds(is_done), PATIENCE_SECONDS)

    settings.write_text(former_settings)
    follow(RUNBOOKS, '"previous-root.key": null', US)
    take_secrets_offline()
    step("systemctl restart", US)

    check_single_region_key()
    files = node.get(US, "secret/meridian-region")["data"]
    holds(former_key not in [base64.b64decode(file).decode() for file in files.values()], "the former key is gone")


@runbook
def a_region_is_added_and_gets_a_replica() -> None:
    add = f"meridian region add {SA}={ADDED_HOST} --containers --cluster prod"
    installation.create_namespace(SA)
    bring_back("prod/ca/ca-key.pem")
    execute(f"{add} --no-wait", SA)
    execute(printed(RUNBOOKS, "install meridian deploy").replace(" ".join(REGIONS), SA), SA)
    shell(f"kubectl --context {SA} annotate service meridian-peer dns-name={ADDED_HOST}")
    holds("votes and can hold keys" in execute(add, SA), "the Region has joined")
    take_secrets_offline()

    key = kms(US, "describe-key --key-id alias/orders --query KeyMetadata.KeyId")
    kms(US, f"replicate-key --key-id {key} --replica-region {SA}")
    eventually("the replica is there", lambda: key in shell(f"meridian keys list --region {SA} --cluster prod"))


@runbook
def a_removed_region_leaves_only_its_audit_archive() -> None:
    execute(f"meridian region remove {SA} --cluster prod", SA)
    follow(RUNBOOKS, "uninstall meridian", SA)

    left = node.get(SA, "pods,secrets,pvc")["items"]
    equal([item["metadata"]["name"] for item in left], ["archive-meridian"])
    shell(f"kubectl delete namespace {SA}")


@claim
def no_secret_has_an_offline_key() -> None:
    secrets = node.get("node", "secrets --all-namespaces")["items"]
    files = {name for secret in secrets for name in secret["data"]}
    holds("root.key" in files, "the search finds the files of a Region")
    equal({name for name in files if name == "identity.key" or name.endswith("ca-key.pem")}, set())


@claim
def an_application_starts_while_all_regions_are_down() -> None:
    print(
        f"        the pods made {[len(judge.rounds(pod)) for pod in shell('kubectl get pods -o name').split()]} rounds"
    )
    for region in REGIONS:
        shell(f"kubectl --context {region} scale statefulset meridian --replicas 0")
    for region in REGIONS:
        step("systemctl stop", region)
    shell("kubectl scale deployment orders --replicas 3; kubectl rollout status deployment orders --timeout 4m")


@claim
def every_command_of_the_page_has_run() -> None:
    equal(manual.not_run(), [manual.rows()[name] for name in UPGRADE_STEPS])


if __name__ == "__main__":
    sys.exit(installation.run_part("the runbooks in Kubernetes"))
