#!/bin/sh
# Prints a line "OWNER KIND" for everything on this host that belongs to a pod, a PersistentVolume or a Service. It asks
# the kernel and the file system, never noded or containerd. The caller sets rule_filter to owned_rules.sed.
set -eu
uid='[0-9a-f]{8}[-_][0-9a-f]{4}[-_][0-9a-f]{4}[-_][0-9a-f]{4}[-_][0-9a-f]{12}'
# report KIND PATTERN: every match of PATTERN in the standard input is an owner.
report() { grep -oE "$2" | tr _ - | sort -u | sed "s/\$/ $1/"; }

# A pipeline would hide a failure of these.
loops=$(losetup -ln -O BACK-MAJ:MIN,BACK-FILE)
addresses=$(ip -4 -o address show)
rules=$(nft list ruleset)

cat /proc/[0-9]*/cgroup 2>/dev/null | grep -oE "pod$uid" | report process "$uid"
grep -oE "/pods/$uid" /proc/mounts | report mount "$uid"
ls /var/lib/noded/pods /var/lib/kubelet/pods 2>/dev/null | report directory "$uid"
ls /var/lib/noded/disks/volumes 2>/dev/null | report 'volume image' "pvc-$uid"
cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\0' '\n' | grep -e '^--client-mountpoint=' | report 'Ceph client' "pvc-$uid"
# All hosts share the kernel's loop devices. This host's are on files of its own root file system.
echo "$loops" | grep "^ *$(stat -c %Hd:%Ld /etc/hostname) " | report 'loop device' "pvc-$uid"

# Pods have addresses in 10.244.0.0/16, Services in 10.96.0.0/16, and load balancers from .200 of either segment.
balancer='([0-9]+\.){3}2[01][0-9]\b'
for namespace in /run/netns/*; do
  nsenter --net="$namespace" ip -4 -o address show 2>/dev/null || true
done | grep -oE 'inet [0-9.]+' | report 'network namespace' '10\.244\.[0-9.]+'
echo "$addresses" | grep -oE 'inet [0-9.]+' | report address "$balancer"
echo "$rules" | sed -E "$rule_filter" | report rule "10\.(96|244)\.[0-9]+\.[0-9]+|$balancer"
