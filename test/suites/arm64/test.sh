# shellcheck shell=bash
# test/suites/arm64/run runs this script on a new fleet host. It creates a cluster with the arm64 programs, and checks that
# writes survive a restart and a crash.
set -euo pipefail
[ -x /srv/qemu/qemu-aarch64 ] || { echo "this script is for a fleet host: run test/suites/arm64/run" >&2; exit 2; }
export KUBECONFIG=/etc/controld/admin.kubeconfig

step() { printf '[%3ds] %s\n' $SECONDS "$*"; }
fail() { echo "FAIL: $*" >&2; exit 1; }
# expect TEXT CMD… fails unless the command succeeds and its output contains TEXT.
expect() {
  local got
  got=$("${@:2}") || fail "${*:2}: got exit code $?, want 0"
  [[ $got == *"$1"* ]] || fail "${*:2}: got \"$got\", want \"$1\""
}
wait_for_api() {
  local deadline=$((SECONDS + 300)) got
  until got=$(kubectl get --raw /readyz 2>&1); do
    [ $SECONDS -lt $deadline ] || fail "the API is not ready after 5 minutes: $got"
    sleep 3
  done
}

step "installing controld's package, with wrappers in place of the programs"
dpkg --force-unsafe-io --install /srv/deb/controld_*.deb >/dev/null
for program in controld noded kubectl; do
  printf '#!/bin/sh\nexec /srv/qemu/qemu-aarch64 -cpu cortex-a72 /srv/arm64/%s "$@"\n' $program >/usr/bin/$program
  chmod 755 /usr/bin/$program
done
# The emulator generates machine code, which the units forbid.
mkdir -p /etc/systemd/system/service.d
printf '[Service]\nMemoryDenyWriteExecute=no\n' >/etc/systemd/system/service.d/emulator.conf
systemctl daemon-reload

step "noded's command line"
expect linux/arm64 noded version
echo 'maxPods: 42' >/root/noded.yaml
expect 'maxPods: 42' noded config --config /root/noded.yaml

step "controld init"
controld init >/dev/null # The output contains the recovery key.
expect '"platform": "linux/arm64"' kubectl get --raw /version

step "a write and a restart"
value=$(cat /proc/sys/kernel/random/uuid)
kubectl create secret generic before-restart --from-literal="key=$value"
systemctl restart controld
wait_for_api

step "a write and a crash"
kubectl create configmap before-crash --from-literal="key=$value"
systemctl kill --signal KILL controld
systemctl restart controld
wait_for_api
expect "$(printf %s "$value" | base64) $value" kubectl get secret/before-restart configmap/before-crash -o 'jsonpath={.items[*].data.key}'
step PASS
