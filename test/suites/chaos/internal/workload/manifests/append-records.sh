# Appends numbered records to the pod's volume, and logs a record on the host once its fsync has returned. The shell is
# PID 1 and ignores SIGTERM, so it writes until it is killed: a successor that starts too early interleaves.
set -eu
writer=$(cut -c1-8 /proc/sys/kernel/random/uuid) number=0
while :; do
  number=$((number + 1))
  record="$(date +%s) $writer $number"
  echo "$record" >>/data/records && dd if=/dev/null of=/data/records conv=notrunc,fsync 2>/dev/null &&
    echo "record $record $HOSTNAME" >>/log/workloads
  sleep 0.5
done
