package fleet

// InstallChronyScript installs chrony from the bundle on a fleet host. With -x, chronyd measures and serves the time but
// never adjusts the clock, so it runs without CAP_SYS_TIME.
const InstallChronyScript = `
mkdir -p /etc/systemd/system/chrony.service.d
echo 'DAEMON_OPTS="-F 1 -x"' >/etc/default/chrony-fleet
printf '[Unit]\nConditionCapability=\nConditionVirtualization=\n[Service]\nEnvironmentFile=/etc/default/chrony-fleet\n' >/etc/systemd/system/chrony.service.d/fleet.conf
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-unsafe-io chrony 2>&1`

// PurgeChronyScript undoes InstallChronyScript.
const PurgeChronyScript = `
dpkg --force-unsafe-io --purge chrony 2>&1
rm -f /etc/default/chrony-fleet /etc/systemd/system/chrony.service.d/fleet.conf`
