package daemons

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/host/lvmfilter"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

const (
	bootstrapKeyring = dataRoot + "/bootstrap-osd/ceph.keyring"
	// minDiskBytes is the smallest device that ceph-volume accepts.
	minDiskBytes = 5 << 30
	// blankBytes at the start of a disk must be zeros. `ceph-volume lvm zap` clears more.
	blankBytes = 4 << 20
)

// checkDisk returns why a block device or a regular file cannot become an OSD.
func checkDisk(ctx context.Context, path string) error {
	if err := checkEmpty(ctx, path); err != nil {
		return err
	}
	return checkReachable(path)
}

// checkEmpty returns an error that says what a block device or a regular file holds.
func checkEmpty(ctx context.Context, path string) error {
	info, err := os.Stat(path)
	if err != nil || !filepath.IsAbs(path) {
		return fmt.Errorf("there is no disk %s: see `lsblk --paths` on the host", path)
	}
	if isBlock := info.Mode().Type() == os.ModeDevice; !isBlock && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a block device: see `lsblk --paths` on the host", path)
	}
	remedy := fmt.Sprintf("if nothing on it is needed, erase it with `wipefs --all %s` and `dd if=/dev/zero of=%[1]s bs=1M count=10 conv=notrunc`", path)
	out, err := hosttool.Tool{Name: "wipefs", Package: "util-linux"}.Run(ctx, "--no-act", "--parsable", "--noheadings", "--output=TYPE,LABEL", "--", path)
	if err != nil {
		return err
	}
	if found := strings.Fields(strings.ReplaceAll(out, ",\n", "\n")); len(found) > 0 {
		return fmt.Errorf("%s is not empty, but has a signature of %s: %s", path, strings.ReplaceAll(found[0], ",", " with the label "), remedy)
	}
	disk, err := os.OpenFile(path, os.O_RDONLY|unix.O_EXCL, 0)
	if errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("%s is in use: see `lsblk %[1]s` on the host", path)
	}
	if err != nil {
		return err
	}
	defer disk.Close()
	size, err := disk.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if size < minDiskBytes {
		return fmt.Errorf("%s has %s, but Ceph needs at least %s", path, disks.Bytes(size), disks.Bytes(minDiskBytes))
	}
	start := make([]byte, blankBytes)
	if _, err := disk.ReadAt(start, 0); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	if len(bytes.Trim(start, "\x00")) > 0 {
		return fmt.Errorf("%s is not empty, but has data without a known signature: %s", path, remedy)
	}
	if info.Mode().IsRegular() || (hosttool.Tool{Name: "lvs"}).Find() != nil {
		return nil
	}
	filter, err := lvmfilter.Arguments(ctx)
	if err != nil {
		return err
	}
	volumes, err := run(ctx, append([]string{"lvs", "--noheadings", "--options=devices,lv_tags"}, filter...)...)
	if err != nil {
		return err
	}
	return checkNoFormerOSD(volumes, configuredFSID(), daemonIDs("osd"))
}

// checkReachable returns an error if a directory keeps the user ceph from a file.
func checkReachable(path string) error {
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	for dir := filepath.Dir(resolved); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		var st unix.Stat_t
		if unix.Stat(dir, &st) == nil && st.Uid == 0 && st.Gid == 0 && st.Mode&unix.S_IXOTH == 0 {
			return fmt.Errorf("the user ceph cannot enter %s: move %s to another directory", dir, path)
		}
	}
	return nil
}

var osdTag = regexp.MustCompile(`ceph\.osd_id=(\d+)`)

// checkNoFormerOSD takes the output of lvs. If ceph-volume fails, it erases every disk that has the ID of the new OSD, and Ceph
// uses the IDs of removed OSDs again.
func checkNoFormerOSD(volumes, fsid string, current []string) error {
	for line := range strings.Lines(volumes) {
		if id := osdTag.FindStringSubmatch(line); id != nil && (fsid == "" || !strings.Contains(line, "ceph.cluster_fsid="+fsid) || !slices.Contains(current, id[1])) {
			device, _, _ := strings.Cut(strings.TrimSpace(line), "(")
			return fmt.Errorf("%s holds a former OSD, which a failure of this command could erase: remove that disk from the host, or erase it with `ceph-volume lvm zap --destroy %[1]s`", device)
		}
	}
	return nil
}

var uuidPattern = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// createOSD returns the ID of the OSD with the request's UUID, and creates it unless an earlier request has done that.
func createOSD(ctx context.Context, c cephapi.OSDConfig) (int, error) {
	if c.UUID == "" {
		c.UUID = string(uuid.NewUUID())
	}
	if !uuidPattern.MatchString(c.UUID) {
		return 0, fmt.Errorf("%q is not a UUID", c.UUID)
	}
	if _, found := findOSD(dataRoot, c.UUID); !found {
		if err := createOnEmptyDisk(ctx, c); err != nil {
			return 0, err
		}
	}
	id, found := findOSD(dataRoot, c.UUID)
	if !found {
		return 0, errors.New("the new OSD has no directory: see /var/log/ceph/ceph-volume.log")
	}
	if err := writeFile(ctx, ownDir+"/osd."+strconv.Itoa(id), fmt.Sprintln(c.Memory), 0o644); err != nil {
		return 0, err
	}
	if _, err := run(ctx, "systemctl", "enable", "ceph.target", "ceph-osd.target"); err != nil {
		return 0, err
	}
	return id, nil
}

// findOSD returns the ID of the OSD with a UUID. root is Ceph's data directory.
func findOSD(root, osdUUID string) (id int, found bool) {
	dirs, _ := filepath.Glob(root + "/osd/ceph-*") // The pattern is valid.
	for _, dir := range dirs {
		id, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(dir), "ceph-"))
		if err == nil && readFile(dir+"/fsid") == osdUUID {
			return id, true
		}
	}
	return 0, false
}

func createOnEmptyDisk(ctx context.Context, c cephapi.OSDConfig) error {
	if err := checkDisk(ctx, c.Device); err != nil {
		return err
	}
	if err := writeFile(ctx, bootstrapKeyring, keyring("client.bootstrap-osd", c.BootstrapKey), 0o600); err != nil {
		return err
	}
	info, err := os.Stat(c.Device)
	if err != nil {
		return err
	}
	earlier := daemonIDs("osd")
	if info.Mode().IsRegular() {
		err = createOnFile(ctx, c.Device, c.UUID)
	} else {
		err = runCephVolume(ctx, "lvm", "create", "--bluestore", "--osd-fsid", c.UUID, "--data", c.Device)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("create the OSD: %w", err), removeUnstartedOSDs(ctx, earlier))
	}
	return nil
}

// removeUnstartedOSDs removes what a failed attempt has added to the earlier OSDs, because it would reserve memory. Ceph
// refuses purge-new for an OSD that has ever run.
func removeUnstartedOSDs(ctx context.Context, earlier []string) (err error) {
	for _, id := range daemonIDs("osd") {
		if slices.Contains(earlier, id) {
			continue
		}
		err = errors.Join(err, removeUnstartedOSD(ctx, id))
	}
	return err
}

func removeUnstartedOSD(ctx context.Context, id string) error {
	_, err := run(ctx, "ceph", "--name=client.bootstrap-osd", "--keyring="+bootstrapKeyring, "osd", "purge-new", id, "--yes-i-really-mean-it")
	if err != nil {
		return err
	}
	return retireOSD(ctx, id)
}

// createOnFile follows the long form in Ceph's manual deployment guide, because ceph-volume accepts only block devices.
func createOnFile(ctx context.Context, path, osdUUID string) error {
	key := string(ceph.NewKey())
	out, err := hosttool.Tool{Name: "ceph", Package: "ceph-common", Input: fmt.Sprintf(`{"cephx_secret": %q}`, key)}.Run(ctx,
		"--name=client.bootstrap-osd", "--keyring="+bootstrapKeyring, "osd", "new", osdUUID, "-i", "-")
	if err != nil {
		return err
	}
	id := strings.TrimSpace(out)
	dir := daemonDir("osd", id)
	if exists(dir) {
		return fmt.Errorf("%s is left from a removed disk: stop its unit, and delete it", dir)
	}
	if err := writeFile(ctx, dir+"/keyring", keyring("osd."+id, key), 0o600); err != nil {
		return err
	}
	if err := runAll(ctx, []string{"chown", "ceph:ceph", path}, []string{"chmod", "600", path}, []string{"ln", "-s", path, dir + "/block"}, []string{"chown", "-R", "ceph:ceph", dir},
		[]string{"ceph-osd", "--mkfs", "--id", id, "--osd-uuid", osdUUID, "--setuser", "ceph", "--setgroup", "ceph", "--bluestore-block-size=0"}); err != nil {
		return err
	}
	return start(ctx, "osd", id)
}

// retireOSD removes the OSD's directory, which has only copies of what is on the disk.
func retireOSD(ctx context.Context, id string) error {
	units := []string{"systemctl", "disable", "--now", unit("osd", id)}
	activations, _ := filepath.Glob("/etc/systemd/system/*.wants/ceph-volume@lvm-" + id + "-*.service")
	for _, link := range activations {
		units = append(units, filepath.Base(link))
	}
	if err := runAll(ctx, units, []string{"systemctl", "disable", "--runtime", unit("osd", id)}); err != nil {
		return err
	}
	return errors.Join(mounts.Remove(daemonDir("osd", id)), os.RemoveAll(ownDir+"/osd."+id))
}
