#!/bin/bash
# layer.sh BASE REPO OUT PACKAGE…: creates OUT, an overlay layer for the file system BASE in which apt has installed the
# packages from the repository REPO. Nothing has booted from the layer, so it has no machine ID, journal or runtime state.
#
# TRIPOD_CACHE keeps the layers that were used last. OUT is a copy, with hard links where possible, so that pruning the
# cache cannot damage a host.
set -euo pipefail
base=$1 repo=$2 out=$3; shift 3
cache=${TRIPOD_CACHE:-/var/cache/tripod}/layers
layers_kept=8
[ -s "$repo/Packages" ] || { echo "layer: '$repo' is not an apt repository: run make repo" >&2; exit 1; }

# install_packages BASE REPO WORK PACKAGE… must run in namespaces of its own.
install_packages() {
  local base=$1 repo=$2 work=$3 root=$3/root; shift 3
  mount -t overlay layer -o "lowerdir=$base,upperdir=$work/upper,workdir=$work/work" "$root"
  mkdir -p "$root/srv/repo"
  mount --bind -o ro "$repo" "$root/srv/repo"
  mount -t proc -o ro proc "$root/proc"
  mount -t tmpfs -o mode=755 tmpfs "$root/run"
  printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d" # Packages start no service.
  env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive chroot "$root" sh -euc '
    /srv/repo/setup
    apt-get install -y -qq -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-unsafe-io "$@"
    rm /usr/sbin/policy-rc.d' install "$@"
}

build() {
  work=$cache/.building
  rm -rf --one-file-system "$work"
  trap 'rm -rf --one-file-system "$work"' EXIT
  mkdir -p "$work"/{upper,work,root}
  echo "layer: installing $* once for all hosts" >&2
  unshare --mount --net --uts --ipc --pid --fork --kill-child bash -euc "$(declare -f install_packages)"'; install_packages "$@"' \
    layer "$base" "$repo" "$work" "$@" >"$work/log" 2>&1 </dev/null ||
    { tail -n 20 "$work/log" >&2; echo "layer: apt did not install $* from $repo" >&2; exit 1; }
  mv "$work/upper" "$layer"
}

umask 022
shopt -s nullglob
# The indexes contain the checksum of every package.
layer=$cache/$( { echo "$base $*"; cat "$0" "$repo"/{setup,Packages} "$repo"/dists/*/main/*/Packages; } | sha256sum | cut -c1-12)
mkdir -p "$cache"
exec 8>"$cache/.lock"
flock 8
[ -d "$layer" ] || build "$@"
touch "$layer"
rm -rf "$out.part" "$cache/.pruned"
cp -al "$layer" "$out.part" 2>/dev/null || { rm -rf "$out.part"; cp -a "$layer" "$out.part"; }
mv "$out.part" "$out"
for old in $(ls -t "$cache" | tail -n +$((layers_kept + 1))); do
  mv "$cache/$old" "$cache/.pruned" # An interrupted removal must not leave half a layer under a valid name.
  rm -rf "$cache/.pruned"
done
