//go:build cluster

package backup

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	// Each of these has all keys that any of them changes, because a key that is left out keeps its value.
	noSchedule  = "backupInterval: 0s\nbackupVerifyInterval: 0s\nbackupKeep: 100\nbackupMiBPerSecond: 0\n"
	everyMinute = "backupInterval: 1m\nbackupVerifyInterval: 1m\nbackupKeep: 1\nbackupMiBPerSecond: 0\n"
	// The bandwidth limit makes a transfer of slowMiB last long enough to be interrupted.
	manualSettings = "backupInterval: 0s\nbackupVerifyInterval: 0s\nbackupKeep: 100\nbackupMiBPerSecond: 2\n"
	slowMiB        = 64
	// noHistory leaves only backupKeep, so that no step depends on the date.
	noHistory = "backupKeepDaily: 0\nbackupKeepWeekly: 0\nbackupKeepMonthly: 0\n"

	diskPath      = "/mnt/backup"
	directoryPath = diskPath + "/directory"
	sftpPath      = diskPath + "/sftp"
)

// destination is a place for backups, as its administrator sees it.
type destination interface {
	// start starts the server unless it runs, and returns the line for controld.yaml.
	start(*testing.T) string
	// fill leaves 2 MiB of space until free is called or the test ends.
	fill(*testing.T) (free func())
	// packs returns the sizes of the volumes' pack files by name.
	packs(*testing.T) map[string]int64
	// damage changes bytes in a pack file without changing its size.
	damage(t *testing.T, pack string)
}

// useDestination configures and initializes a destination. Only one peer gets the settings and the credentials.
func (s site) useDestination(t *testing.T, d destination, settings string) {
	t.Helper()
	s.shareFile(t, "settings", settings+noHistory+d.start(t))
	s.AwaitHealthy(t)
	s.operator.Run(t, configureScript+"\nsystemctl reload controld")
	// A failed step may have left a run behind.
	s.operator.Run(t, "controld backup cancel; controld backup init --recovery-key "+recoveryKey)
}

// configureScript installs the shared settings and credentials on a host.
const configureScript = `sed -i /^backup/d /etc/controld/controld.yaml
cat /srv/files/settings >>/etc/controld/controld.yaml
find /srv/files -maxdepth 1 -name 'credential-*' -exec install -m 600 -o controld -t /etc/controld {} +`

// disk is a small file system at diskPath on a host.
type disk struct{ host testbed.Host }

func (d disk) makeDirectory(t *testing.T, path, owner string) {
	t.Helper()
	d.host.Run(t, "disk="+diskPath+`
		[ -e $disk.img ] || { truncate -s 2G $disk.img; mkfs.ext4 -q -m 0 -E lazy_journal_init=1 $disk.img; }
		mountpoint -q $disk || mount --mkdir -o loop,noinit_itable $disk.img $disk
		install -d -m 700 -o `+owner+" "+path)
}

func (d disk) fill(t *testing.T) func() {
	free := func() { d.host.Run(t, "cd "+diskPath+"; rm -f filler; sync -f .") }
	t.Cleanup(free)
	d.host.Run(t, "cd "+diskPath+"; sync -f .; fallocate -l $(($(stat -f -c '%a * %S' .) - (2 << 20))) filler")
	return free
}

func (d disk) packs(t *testing.T) map[string]int64 {
	sizes := map[string]int64{}
	for line := range strings.Lines(d.host.Run(t, "find "+diskPath+` -ignore_readdir_race -name s3 -prune -o -type f -regex '.*/pvc-[^/]*/data/../[0-9a-f]*' -printf '%p %s\n'`)) {
		var name string
		var size int64
		_, err := fmt.Sscan(line, &name, &size)
		testbed.Must(t, err)
		sizes[name] = size
	}
	return sizes
}

func (d disk) damage(t *testing.T, pack string) {
	d.host.Run(t, "dd if=/dev/zero bs=64 seek=1 count=1 conv=notrunc of="+pack)
}

type directoryDestination struct{ disk }

func (d directoryDestination) start(t *testing.T) string {
	d.makeDirectory(t, directoryPath, "controld")
	return fmt.Sprintf("backupDirectory: {peer: %s, path: %s}", d.host, directoryPath)
}

type sftpDestination struct {
	disk
	site site
}

const fetchSSHDScript = `cd "$TRIPOD_FILES"; fleet=$OLDPWD/test/fleet/fleet
"$fleet" in "$1" cat /var/lib/dpkg/status >dpkg-status
FETCH_RELEASE=$("$fleet" in "$1" sed -n s/^VERSION_CODENAME=//p /etc/os-release) \
  "$OLDPWD/packaging/fetch-debs" "$PWD/dpkg-status" "$PWD/sshd" openssh-server
[ -e credential-ssh ] || ssh-keygen -q -t ed25519 -N '' -f credential-ssh`

func (d sftpDestination) start(t *testing.T) string {
	if _, err := d.host.Try("systemctl is-active backup-sftp"); err != nil {
		d.site.Local(t, fetchSSHDScript, strconv.Itoa(d.host.Number))
		d.host.Run(t, `dpkg --force-unsafe-io -i /srv/files/sshd/*.deb
			id archive || useradd -m -p '*' archive
			install -D -m 644 /srv/files/credential-ssh.pub /home/archive/.ssh/authorized_keys
			systemctl stop ssh
			systemd-run --collect -u backup-sftp -p Type=notify -p RuntimeDirectory=sshd /usr/sbin/sshd -D -o UsePAM=no`)
	}
	d.makeDirectory(t, sftpPath, "archive")
	return fmt.Sprintf(`backupSSH: {address: "%s:22", user: archive, directory: %s, keyFile: /etc/controld/credential-ssh, hostKey: %q}`,
		d.host.Addr(), sftpPath, d.host.Run(t, "cut -d ' ' -f 1,2 /etc/ssh/ssh_host_ed25519_key.pub"))
}

type s3Destination struct {
	disk
	site site
}

const bucket, accessKey, secretKey = "backups", "test-access-key", "test-secret-key"

func (d s3Destination) address() string { return d.host.Addr() + ":9000" }

func (d s3Destination) client(t *testing.T) *minio.Client {
	client, err := minio.New(d.address(), &minio.Options{
		Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Transport: d.site.HTTPClient(0).Transport,
	})
	testbed.Must(t, err)
	return client
}

func (d s3Destination) start(t *testing.T) string {
	if _, err := d.host.Try("systemctl is-active backup-s3"); err != nil {
		d.site.Local(t, `cp "$1" "$TRIPOD_FILES/minio"`, destinationtest.MinIO(t))
		d.site.shareFile(t, "credential-access", accessKey)
		d.site.shareFile(t, "credential-secret", secretKey)
		d.makeDirectory(t, diskPath+"/s3", "root")
		d.host.Run(t, "systemd-run --collect -u backup-s3 -E HOME=/root -E MINIO_UPDATE=off -E MINIO_BROWSER=off -E MINIO_ROOT_USER="+accessKey+
			" -E MINIO_ROOT_PASSWORD="+secretKey+" /srv/files/minio server --address "+d.address()+" "+diskPath+"/s3")
		testbed.Await(t, "MinIO creates the bucket", func() error { return d.client(t).MakeBucket(t.Context(), bucket, minio.MakeBucketOptions{}) })
	}
	return fmt.Sprintf(`backupS3: {endpoint: "http://%s", bucket: %s, prefix: site/, accessKeyFile: /etc/controld/credential-access, secretKeyFile: /etc/controld/credential-secret}`,
		d.address(), bucket)
}

// fill's function waits until MinIO, which caches the disk's usage, accepts objects again.
func (d s3Destination) fill(t *testing.T) func() {
	free := d.disk.fill(t)
	return func() {
		free()
		testbed.Await(t, "MinIO has space", func() error { return d.put(t, "probe", make([]byte, 4<<20)) })
	}
}

func (d s3Destination) packs(t *testing.T) map[string]int64 {
	sizes := map[string]int64{}
	for object := range d.client(t).ListObjects(t.Context(), bucket, minio.ListObjectsOptions{Recursive: true}) {
		testbed.Must(t, object.Err)
		if strings.Contains(object.Key, "/pvc-") && strings.Contains(object.Key, "/data/") {
			sizes[object.Key] = object.Size
		}
	}
	return sizes
}

func (d s3Destination) damage(t *testing.T, pack string) {
	object, err := d.client(t).GetObject(t.Context(), bucket, pack, minio.GetObjectOptions{})
	testbed.Must(t, err)
	defer object.Close()
	content, err := io.ReadAll(object)
	testbed.Must(t, err)
	clear(content[64:128])
	testbed.Must(t, d.put(t, pack, content))
}

func (d s3Destination) put(t *testing.T, name string, content []byte) error {
	_, err := d.client(t).PutObject(t.Context(), bucket, name, bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{})
	return err
}
