# The two volumes of one Region, for DRBD 9.0.18 or later. The module in Linux itself is 8.4, which has no quorum.
# Enter your own machines and disks below, and install this file in /etc/drbd.d on all three machines.
# DRBD does not encrypt. The addresses below are those of the WireGuard tunnel in examples/standby.md; never enter a machine's own.
resource meridian {
    net {
        protocol C;

        # DRBD holds every write until it has given up a silent standby, and the node ends if a write takes 10 s
        # (limits.disk_watch_ms). With DRBD's defaults, the loss of the standby would therefore end the active node.

        # A dead standby is given up after 3 s and 10 tenths of a second.
        ping-int 3;
        ping-timeout 10;
        # A standby whose disk hangs is given up after two times 25 tenths of a second.
        timeout 25;
        ko-count 2;
    }

    options {
        quorum majority;
        on-no-quorum io-error;
        # Only Pacemaker chooses the active machine.
        auto-promote no;
    }

    volume 0 {
        device minor 100;
        disk /dev/vg0/meridian;
        meta-disk internal;
    }
    volume 1 {
        device minor 101;
        disk /dev/vg0/meridian-backup;
        meta-disk internal;
    }

    on kms-a {
        address 192.168.77.11:7789;
        node-id 0;
    }
    on kms-b {
        address 192.168.77.12:7789;
        node-id 1;
    }
    # This machine has no data. It lets the remaining one of the other two keep its quorum.
    on kms-tiebreaker {
        address 192.168.77.13:7789;
        node-id 2;
        volume 0 {
            disk none;
        }
        volume 1 {
            disk none;
        }
    }

    connection-mesh {
        hosts kms-a kms-b kms-tiebreaker;
    }
}
