//! A node as its systemd unit runs it: as a user of its own, which owns its files, can write to its data directory alone, and
//! gets the root key as a credential. `kms-setup/src/systemd.rs` compares the unit with these files.

use meridian_tests::{binary, cli, eventually, http1, ports};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

const REGION: &str = "us-east-1";
/// The ID of the user `nobody`, which replaces the unit's user.
const USER: u32 = 65_534;

struct Machine {
    /// The directory that replaces `/`.
    root: tempfile::TempDir,
    base: u16,
    /// The user of the service. Only root can run a program as another user.
    user: u32,
}

impl Machine {
    /// Installs the files as `docs/install.md` does.
    fn new() -> Self {
        let user = if geteuid().is_root() {
            USER
        } else {
            meridian_tests::skip("the part with a user of the service's own needs root");
            geteuid().as_raw()
        };
        let machine = Self { root: tempfile::tempdir().unwrap(), base: ports::free_base(), user };
        set_mode(machine.root.path(), 0o755);
        let made = machine.path("made");
        let [api, grpc, ops] = [11, 21, 31].map(|offset| (machine.base + offset).to_string());
        let init = [
            "init",
            "--systemd",
            "--cluster-id",
            "service",
            "--account",
            "111122223333",
            "--latency",
            "5",
            "--no-backup",
        ];
        let addresses =
            ["--region", "us-east-1=127.0.0.1", "--api-port", &api, "--grpc-port", &grpc, "--ops-port", &ops];
        drop(cli::run(&[&init[..], &addresses, &["--out", made.to_str().unwrap()]].concat()).done());

        for (directory, mode, owner) in [("etc", 0o750, 0), ("data", 0o700, user), ("credentials", 0o750, 0)] {
            std::fs::create_dir(machine.path(directory)).unwrap();
            machine.own(&machine.path(directory), mode, owner);
        }
        for entry in std::fs::read_dir(made.join(REGION)).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            // systemd gives the service's user access to the credential with an ACL, which shows as the group's bits.
            let (directory, mode, owner) = match name.as_str() {
                "root.key" => ("credentials", 0o440, 0),
                _ => ("etc", 0o600, user),
            };
            let installed = machine.path(directory).join(&name);
            std::fs::copy(made.join(REGION).join(&name), &installed).unwrap();
            machine.own(&installed, mode, owner);
        }
        let config = machine.path("etc/node.toml");
        let text = std::fs::read_to_string(&config).unwrap();
        let data = machine.path("data");
        let here = text.replace("/var/lib/meridian", data.to_str().unwrap()).replace("0.0.0.0:", "127.0.0.1:");
        assert_ne!(text, here);
        std::fs::write(&config, here).unwrap();
        // The user may have no access to the directory of the build.
        // A file that this process writes stays open in the children that other tests fork meanwhile, and cannot be run.
        assert!(Command::new("cp").arg(binary::meridian()).arg(machine.path("meridian")).status().unwrap().success());
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Sets mode and owner; files of root belong to the service's group.
    fn own(&self, path: &Path, mode: u32, owner: u32) {
        if geteuid().is_root() {
            chown(path, Some(owner), Some(self.user)).unwrap();
            set_mode(path, mode);
        } else {
            // Everything belongs to this user, who reads it as the owner.
            set_mode(path, mode & 0o700);
        }
    }

    fn node(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.path("meridian"));
        command.args(["node", "--config"]).arg(self.path("etc/node.toml")).args(arguments);
        command.env("CREDENTIALS_DIRECTORY", self.path("credentials")).current_dir("/").stdin(Stdio::null());
        if geteuid().is_root() {
            command.uid(self.user).gid(self.user);
        }
        command
    }

    fn check(&self) -> (Option<i32>, String) {
        let Output { status, stderr, .. } = self.node(&["--check"]).output().unwrap();
        (status.code(), String::from_utf8(stderr).unwrap())
    }
}

fn set_mode(path: &Path, mode: u32) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
}

#[tokio::test]
async fn the_units_user_runs_a_node_with_the_files_of_init() {
    let machine = Machine::new();
    assert_eq!(machine.check(), (Some(0), String::new()));
    assert_eq!(std::fs::read_dir(machine.path("data")).unwrap().count(), 0, "a check leaves no trace");

    // The node ends with this test.
    let parent = std::process::id().to_string();
    let log = std::fs::File::create(machine.path("node.log")).unwrap();
    let mut node = machine.node(&["--parent-pid", &parent]).stderr(log).spawn().unwrap();
    let operations = format!("127.0.0.1:{}", machine.base + 31);
    eventually("the node is ready", || async {
        drop(tokio::net::TcpStream::connect(&operations).await.ok()?);
        (http1::get(&operations, "/readyz").await.status == 200).then_some(())
    })
    .await;
    assert_eq!(machine.check(), (Some(0), String::new()), "beside the running node");
    for file in meridian_tests::search::files(&machine.path("data")) {
        let metadata = std::fs::metadata(&file).unwrap();
        assert_eq!(metadata.uid(), machine.user, "{}", file.display());
    }
    let pid = Pid::from_raw(i32::try_from(node.id()).unwrap()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    assert!(node.wait().unwrap().success());
}

#[tokio::test]
async fn a_check_and_a_start_name_the_wrong_file() {
    let machine = Machine::new();
    let refusal = |expected: &str| {
        let started = machine.node(&[]).output().unwrap();
        let (code, text) = machine.check();
        assert_eq!((code, started.status.code()), (Some(64), Some(64)), "{text}");
        assert!(text.contains(expected), "{text}");
        let text = String::from_utf8(started.stderr).unwrap();
        assert!(text.contains(expected), "{text}");
    };
    let key = machine.path("credentials/root.key");
    let moved = machine.path("credentials/moved");
    std::fs::rename(&key, &moved).unwrap();
    refusal("credentials/root.key: cannot be read: No such file or directory");
    std::fs::rename(&moved, &key).unwrap();
    let certificate = machine.path("etc/node.pem");
    std::fs::copy(machine.path("made/operator.pem"), &certificate).unwrap();
    refusal("etc/node.pem");
    assert_eq!(std::fs::read_dir(machine.path("data")).unwrap().count(), 0, "nothing was written");
}

#[tokio::test]
async fn secrets_may_be_mounted_as_in_a_pod_and_the_data_directory_must_be_writable() {
    let machine = Machine::new();
    std::fs::create_dir(machine.path("etc/..data")).unwrap();
    machine.own(&machine.path("etc/..data"), 0o755, 0);
    for name in ["principals.toml", "node-key.pem"] {
        let (link, mounted) = (machine.path("etc").join(name), machine.path("etc/..data").join(name));
        std::fs::rename(&link, &mounted).unwrap();
        std::os::unix::fs::symlink(Path::new("..data").join(name), &link).unwrap();
        machine.own(&mounted, 0o440, 0);
    }
    assert_eq!(machine.check(), (Some(0), String::new()));
    set_mode(&machine.path("etc/..data/principals.toml"), 0o444);
    machine.own(&machine.path("data"), 0o555, 0);
    let (code, text) = machine.check();
    assert!(code == Some(64) && text.contains("has mode 0444") && text.contains("this user cannot write to"), "{text}");
}

#[tokio::test]
async fn a_check_reads_the_unit_that_starts_the_node() {
    let machine = Machine::new();
    let text = |name: &str| machine.path(name).to_str().unwrap().to_owned();
    let (key, unit) = (machine.path("etc/root.key"), machine.path("etc/meridian-node.service"));
    std::fs::rename(machine.path("credentials/root.key"), &key).unwrap();
    machine.own(&key, 0o600, 0);
    // Any machine has the user `nobody`. It gets the files, and the temporary directory stays visible.
    let packaged = std::fs::read_to_string(&unit).unwrap().replace("/etc/meridian", &text("etc"));
    let packaged = packaged.replace("User=meridian", "User=nobody").replace("Group=meridian", &format!("Group={USER}"));
    let packaged = packaged.replace("PrivateTmp=yes", "");
    let check = |unit_text: &str, is_root: bool| {
        std::fs::write(&unit, unit_text).unwrap();
        let mut command = if is_root { Command::new(machine.path("meridian")) } else { machine.node(&["--check"]) };
        if is_root {
            command.args(["node", "--check", "--config", &text("etc/node.toml")]);
        }
        let ended = command.env_remove("CREDENTIALS_DIRECTORY").env("SYSTEMD_UNIT_PATH", text("etc")).output().unwrap();
        (ended.status.code().unwrap(), String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap())
    };
    let ends = |(code, text): (i32, String), expected: i32, part: &str| {
        assert!(code == expected && text.contains(part), "{code}: {text}");
    };
    let is_root = geteuid().is_root();
    ends(check(&packaged, false), 0, if is_root { "the root key was not compared" } else { "is correct" });
    ends(check(&packaged, is_root), 0, "is correct");
    let unloaded = packaged.replace("LoadCredential=root.key", "#");
    ends(check(&unloaded, is_root), 64, "no line `LoadCredential=root.key:FILE`");

    // The root key moves to a file that node.toml names.
    let (config, moved) = (machine.path("etc/node.toml"), machine.path("etc/root-2.key"));
    let named = std::fs::read_to_string(&config).unwrap().replace("credential = \"root.key\"", "file = \"root-2.key\"");
    std::fs::write(config, named).unwrap();
    std::fs::rename(key, &moved).unwrap();
    if is_root {
        ends(check(&packaged, true), 64, "root-2.key: cannot be read: Permission denied");
    }
    machine.own(&moved, 0o600, machine.user);
    ends(check(&packaged, is_root), 0, "is correct");
    let former = packaged.replace("SetCredential=root.key", "#");
    ends(check(&former, is_root), 64, "root.key, which is missing, so its next start fails");
}
