//! A Region that Pacemaker moves between machines, together with two replicated volumes and its address.

use crate::usage_error;
use kms_client::ClientError;
use kms_files::files;
use std::net::IpAddr;
use std::path::Path;

/// The backup folder, on the second volume.
pub(crate) const BACKUP_FOLDER: &str = "/srv/meridian-backup/folder";
/// The data directory, on the first volume beside `etc`.
pub(crate) const DATA_DIR: &str = "/srv/meridian/data";
/// The value of `limits.disk_watch_ms`.
pub(crate) const WATCH_MS: i64 = 10_000;

const DROP_IN: &str = include_str!("../../../deploy/standby/standby.conf");
const PACEMAKER: &str = include_str!("../../../deploy/standby/pacemaker.xml");
const DRBD: &str = include_str!("../../../deploy/standby/meridian.res");
/// The Region's address in Pacemaker's configuration.
const EXAMPLE_ADDRESS: &str = "192.0.2.10";

/// The commands, which examples/standby.md explains.
pub(crate) const INSTALL: &str = "
On each machine of a Region, as root, in the copied directory, with the package installed:
install -m 0600 -o root -g root root.key /etc/meridian
install -D -m 0644 standby.conf /etc/systemd/system/meridian-node.service.d/standby.conf
install -d /srv/meridian /srv/meridian-backup
systemctl daemon-reload

Then on one of them, with the encrypted volumes and Pacemaker's fencing set up (examples/standby.md):
drbdadm primary meridian
mount /dev/drbd/by-res/meridian/0 /srv/meridian
mount /dev/drbd/by-res/meridian/1 /srv/meridian-backup
install -d -m 0700 -o meridian -g meridian /srv/meridian/data /srv/meridian-backup/folder /srv/meridian-backup/cache
install -d -m 0750 -o root -g meridian /srv/meridian/etc
install -m 0600 -o meridian -g meridian node.toml *.pem principals.toml recipient.pub /srv/meridian/etc
umount /srv/meridian /srv/meridian-backup
drbdadm secondary meridian
cibadmin --modify --allow-create --scope configuration --xml-file pacemaker.xml
";

/// Returns the address that moves with a Region.
///
/// # Errors
/// Fails for a host name, which Pacemaker cannot move.
pub(crate) fn address(host: &str) -> Result<IpAddr, ClientError> {
    host.parse().map_err(|_name| {
        usage_error(format!(
            "--standby needs the IP address that moves with each Region, and {host} is a name; --api-name adds names"
        ))
    })
}

/// Adds the unit's drop-in and the configurations of DRBD and Pacemaker to a Region's directory.
pub(crate) fn write(directory: &Path, address: IpAddr) -> std::io::Result<()> {
    files::replace(&directory.join("standby.conf"), DROP_IN.as_bytes(), 0o644)?;
    files::replace(&directory.join("meridian.res"), DRBD.as_bytes(), 0o644)?;
    let configuration = PACEMAKER.replace(EXAMPLE_ADDRESS, &address.to_string());
    files::replace(&directory.join("pacemaker.xml"), configuration.as_bytes(), 0o644)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_and_the_manual_name_the_same_places() {
        let manual = include_str!("../../../examples/standby.md");
        for command in INSTALL.lines().filter(|line| !line.is_empty() && !line.ends_with(':')) {
            assert!(manual.lines().any(|line| line == command), "{command}");
        }
        for place in [DATA_DIR, BACKUP_FOLDER] {
            let volume = Path::new(place).parent().unwrap().display();
            assert!(INSTALL.contains(place) && DROP_IN.contains(place), "{place}");
            assert!(PACEMAKER.contains(&format!("value=\"{volume}\"")), "{volume}");
        }
        assert_eq!(PACEMAKER.matches(EXAMPLE_ADDRESS).count(), 1);
    }

    #[test]
    fn drbd_replicates_through_the_tunnel_of_the_manual_and_is_promoted_before_a_mount() {
        let manual = include_str!("../../../examples/standby.md");
        let addresses: Vec<&str> = DRBD.lines().filter_map(|line| line.trim().strip_prefix("address ")).collect();
        assert_eq!(addresses.len(), 3);
        for (host, _port) in addresses.iter().map(|address| address.split_once(':').unwrap()) {
            let in_tunnel = [format!("Address = {host}/24\n"), format!("AllowedIPs = {host}/32\n")];
            assert!(in_tunnel.iter().any(|line| manual.contains(line)), "{host}");
        }
        assert!(INSTALL.contains("\ndrbdadm primary meridian\nmount "));
    }

    #[test]
    fn drbd_gives_up_a_standby_long_before_the_watch_ends_the_node() {
        let setting = |name: &str| -> i64 {
            let value = DRBD.lines().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix(' '));
            value.unwrap().trim_end_matches(';').parse().unwrap()
        };
        let dead_ms = setting("ping-int") * 1_000 + setting("ping-timeout") * 100;
        let hanging_ms = setting("timeout") * 100 * setting("ko-count");

        assert!(dead_ms.max(hanging_ms) <= WATCH_MS / 2, "{dead_ms} and {hanging_ms} ms");
        assert!(setting("timeout") * 100 < setting("ping-int") * 1_000, "DRBD refuses another order");
    }
}
