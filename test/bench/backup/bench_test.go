//go:build cluster

package backup

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// The pools are sparse files with room for the largest volume and its copy.
const configureScript = `
echo 'storage: {pools: [{name: default}, {name: xfs, directory: /mnt/xfs/pool}, {name: ext4, directory: /mnt/ext4/pool}]}' >>/etc/noded/noded.yaml
for fs in xfs ext4; do
  image=/var/lib/containerd/bench-$fs.img
  truncate -s 16G $image
  mkfs.$fs -q $image
  mkdir -p /mnt/$fs
  mount -o loop $image /mnt/$fs
  losetup --direct-io=on "$(findmnt -no SOURCE /mnt/$fs)"
  mkdir /mnt/$fs/pool
done
install -d -o controld -g controld /var/backups/tripod
cat >>/etc/controld/controld.yaml <<END
backupDirectory: {peer: $(hostname), path: /var/backups/tripod}
backupInterval: 0s
backupVerifyInterval: 0s
backupFreezeTimeout: 10m
END
(umask 077; controld recovery-key >/root/recovery.key)
systemctl reload controld
systemctl restart noded`

const workloadManifest = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: %[3]s, labels: {bench: backup}}
spec:
  storageClassName: local-%[1]s
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: %[2]dMi}}
---
apiVersion: v1
kind: Pod
metadata: {name: %[3]s, labels: {bench: backup}}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: web, image: "tripod.local/web:1", volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: %[3]s}}]
---
`

// writerScript appends the time to a file every 20 ms, without starting processes.
const writerScript = `exec 3<> <(:); while echo $EPOCHREALTIME >>"$1"; do read -t 0.02 -u 3; done`

// plainScript has a public password, because its repository holds only generated data.
const plainScript = `export RESTIC_REPOSITORY=/var/backups/plain/repository RESTIC_CACHE_DIR=/var/backups/plain/cache RESTIC_PASSWORD=benchmark
` + restic.Path + ` init -q; ` + restic.Path + ` backup -q .`

// dropFromCache is an action of find.
const dropFromCache = `-exec dd if={} iflag=nocache count=0 status=none \;`

var daemons = []string{"controld", "noded"}

// newSite returns a host that backs up to its own disk, and has made its first set.
func newSite(t *testing.T, images ...string) *testbed.Testbed {
	bed := testbed.New(t, testbed.Spec{Name: "bench-backup", Peers: 1, Images: images})
	h := bed.Host(1)
	if !bed.Reused {
		h.WriteFile(t, "/root/writer", writerScript)
		h.Run(t, configureScript)
	}
	bed.AwaitHealthy(t)
	h.Await(t, "controld backup init --recovery-key /root/recovery.key")
	clean(t, h)
	h.Run(t, "controld backup create") // Only the first set uploads the supply.
	return bed
}

func TestBench(t *testing.T) {
	bed := newSite(t, "web")
	h := bed.Host(1)
	start := time.Now()
	h.Run(t, "controld backup create")
	figures := []figure.Figure{figure.Alone("Set without volumes", "s", time.Since(start).Seconds())}
	for _, mib := range []int64{500, 5 << 10} {
		for _, pool := range []string{"xfs", "ext4"} {
			t.Run(fmt.Sprintf("%s-%dMiB", pool, mib), func(t *testing.T) {
				for _, f := range compare(t, createVolume(t, bed, pool, mib)) {
					f.Name = fmt.Sprintf("%d MiB on %s: %s", mib, pool, f.Name)
					figures = append(figures, f)
				}
				clean(t, h)
			})
		}
	}
	t.Run("PVCs", func(t *testing.T) {
		figures = append(figures, timeManyVolumes(t, bed)...)
		clean(t, h)
	})
	publish(t, "backup", figures)
}

func publish(t *testing.T, name string, figures []figure.Figure) {
	figures = append(figures, figure.Load())
	testbed.Must(t, figure.Publish(os.Getenv("TRIPOD_BENCH"), name, figures))
	var table strings.Builder
	testbed.Must(t, figure.Table(&table, name, figures))
	for line := range strings.Lines(table.String()) {
		fmt.Print("figure: ", line)
	}
}

// volume is the filled volume of a running pod.
type volume struct {
	host      testbed.Host
	pool, dir string
	bytes     int64
}

func createVolume(t *testing.T, bed *testbed.Testbed, pool string, mib int64) volume {
	h := bed.Host(1)
	bed.Apply(t, "default", fmt.Sprintf(workloadManifest, pool, mib+mib/20+150, "data"))
	h.Run(t, "kubectl wait --for=condition=Ready --timeout=4m pod/data || { kubectl describe pod,pvc; noded status; exit 1; }")
	dir := h.Run(t, `findmnt -rno TARGET | grep -m1 "$(kubectl get pod data -o jsonpath='{.metadata.uid}')/.*$(kubectl get pvc data -o jsonpath='{.spec.volumeName}')"`)
	v := volume{h, pool, testbed.Quote(dir), mib << 20}
	_, err := h.Exec(t.Context(), volumeData(v.bytes), "cd "+v.dir+"; split -b 10M - file-; sync -f .")
	testbed.Must(t, err)
	return v
}

func compare(t *testing.T, v volume) []figure.Figure {
	h := v.host
	plainTime, plainGap := v.measure(t, func() { h.Run(t, "cd "+v.dir+"; "+plainScript) })
	h.Run(t, "rm -r /var/backups/plain")
	usage := watchDaemons(t, h)
	var set sitebackup.SetInfo
	ourTime, ourGap := v.measure(t, func() { set = createSet(t, h) })
	wantSaved(t, set, map[string]sitebackup.Method{"xfs": sitebackup.MethodSnapshot, "ext4": sitebackup.MethodCopy}[v.pool], v.bytes)
	figures := []figure.Figure{
		figure.Less("first backup", "s", ourTime, plainTime),
		figure.Alone("freeze", "s", set.Volumes[0].PauseSeconds),
		figure.Less("longest gap between writes", "s", ourGap, plainGap),
	}
	figures = append(figures, usage()...)
	h.Run(t, "controld backup delete --yes "+set.ID)
	return figures
}

func wantSaved(t *testing.T, set sitebackup.SetInfo, method sitebackup.Method, bytes int64) {
	t.Helper()
	if len(set.Volumes) != 1 || set.Volumes[0].Method != method || set.Volumes[0].Data.Bytes < bytes || set.Volumes[0].Data.AddedBytes < bytes/2 {
		t.Fatalf("got %+v, want one %s of %d bytes that adds at least half as many", set, method, bytes)
	}
}

func createSet(t *testing.T, h testbed.Host) sitebackup.SetInfo {
	t.Helper()
	set, err := testbed.Decode[sitebackup.SetInfo](h, "controld backup create -o json")
	testbed.Must(t, err)
	return set
}

// watchDaemons returns a function that measures the daemons' peak memory and CPU time since the call.
func watchDaemons(t *testing.T, h testbed.Host) func() []figure.Figure {
	cpuSeconds := func(daemon string) float64 {
		return number(t, h, "awk -v hz=$(getconf CLK_TCK) '{ print ($14 + $15) / hz }' "+procDir(daemon)+"/stat")
	}
	before := map[string]float64{}
	for _, daemon := range daemons {
		h.Run(t, "echo 5 >"+procDir(daemon)+"/clear_refs")
		before[daemon] = cpuSeconds(daemon)
	}
	return func() (figures []figure.Figure) {
		for _, daemon := range daemons {
			figures = append(figures,
				figure.Alone("peak memory of "+daemon, "MiB", number(t, h, "awk '/^VmHWM/ { print $2 / 1024 }' "+procDir(daemon)+"/status")),
				figure.Alone("CPU time of "+daemon, "s", cpuSeconds(daemon)-before[daemon]))
		}
		return figures
	}
}

// measure returns the duration of backup and the longest gap between writes to the volume, in seconds.
func (v volume) measure(t *testing.T, backup func()) (duration, gap float64) {
	h, log := v.host, v.dir+"/writes"
	h.Run(t, `for f in `+v.dir+`/file-* /mnt/`+v.pool+`/pool; do find "$f" -type f `+dropFromCache+`; done`)
	h.Run(t, "rm -f "+log+"; systemd-run -q --collect --unit bench-writer bash /root/writer "+log)
	h.Await(t, "test -s "+log)
	start := time.Now()
	backup()
	duration = time.Since(start).Seconds()
	h.Run(t, "systemctl is-active bench-writer; systemctl stop bench-writer")
	return duration, number(t, h, "awk 'NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 } END { print gap }' "+log)
}

// clean deletes the workload, and returns its space to the machine.
func clean(t *testing.T, h testbed.Host) {
	h.Run(t, "systemctl stop 'bench-writer*'; rm -rf /var/backups/plain; kubectl delete pods,pvc -l bench=backup")
	h.AwaitEqual(t, "kubectl get pv -o name", "")
	h.Run(t, "rm -rf /mnt/xfs/pool/trash/* /mnt/ext4/pool/trash/*") // Only their space matters.
	// xfs frees the blocks of a deleted file in the background.
	h.Await(t, `for fs in xfs ext4; do sync -f /mnt/$fs; fstrim /mnt/$fs; test "$(du -m /var/lib/containerd/bench-$fs.img | cut -f1)" -lt 1024; done`)
}

func procDir(daemon string) string { return "/proc/$(systemctl show -P MainPID " + daemon + ")" }

func number(t *testing.T, h testbed.Host, script string) float64 {
	t.Helper()
	value, err := strconv.ParseFloat(h.Run(t, script), 64)
	testbed.Must(t, err)
	return value
}

func volumeData(bytes int64) io.Reader {
	return io.LimitReader(halfRandomPages{rand.NewChaCha8([32]byte{})}, bytes)
}

// halfRandomPages yields endless data that compresses to half its size, and that restic cannot deduplicate.
type halfRandomPages struct{ random io.Reader }

func (r halfRandomPages) Read(p []byte) (int, error) {
	const pageBytes = 4096
	n, err := r.random.Read(p)
	for i := pageBytes / 2; i < n; i += pageBytes {
		clear(p[i:min(i+pageBytes/2, n)])
	}
	return n, err
}
