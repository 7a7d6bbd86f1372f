# A Debian machine with systemd and SSH, on which the tests follow the installation page.
ARG BASE
FROM ${BASE}
RUN apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
      systemd dbus openssh-server openssh-client sudo procps python3 bash-completion >/dev/null \
    && rm -rf /var/lib/apt/lists/*
# An HSM for the root key.
RUN apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
      softhsm2 opensc >/dev/null \
    && rm -rf /var/lib/apt/lists/*
# All machines come from this image, so the administrator's one key opens each of them.
RUN useradd --create-home --shell /bin/bash admin \
    && echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin \
    && install -d -o admin /media/offline \
    && su admin -c 'ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519 && cp ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys' \
    && echo 'StrictHostKeyChecking accept-new' >/etc/ssh/ssh_config.d/test.conf
# The tests mount the Python packages of the client tests, which have the README's AWS CLI.
RUN printf '#!/bin/sh\nPYTHONPATH=/opt/python exec python3 -m awscli "$@"\n' >/usr/local/bin/aws && chmod +x /usr/local/bin/aws
# These units would act on the kernel, which belongs to the host.
RUN systemctl mask systemd-sysctl systemd-modules-load systemd-binfmt proc-sys-fs-binfmt_misc.automount systemd-pstore \
      sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount sys-fs-fuse-connections.mount \
      dev-hugepages.mount getty.target apt-daily.timer apt-daily-upgrade.timer
ENV container=docker
# Docker mounts the container's control groups read-only. systemd mounts them again, in the container's own namespace.
# It passes credentials to a service only if the container's mounts are shared among its own processes.
CMD ["sh", "-c", "mount --make-rshared / && umount -R /sys/fs/cgroup && exec /lib/systemd/systemd"]
