package daemons

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
)

const configTemplate = `# Tripod has created this file. It changes only the line "mon host" from now on.
[global]
fsid = %[1]s
mon host =
ms bind ipv4 = %[3]t
ms bind ipv6 = %[4]t
# All connections are encrypted.
ms bind msgr1 = false
ms client mode = secure
ms service mode = secure
ms cluster mode = secure
# A disk that is stopped in an orderly way does not delay writes.
osd fast shutdown notify mon = true

[mon]
public addr = %[2]s
# The monitors have a new quorum before a failed host is fenced.
mon lease = 2.5
mon election timeout = 2

[mgr]
public addr = %[2]s

[mds]
public addr = %[2]s
mds cache memory limit = 1073741824

[osd]
public addr = %[2]s
`

// unitOverride removes the packages' limit of three starts, which a late network after a power cut would exhaust.
const unitOverride = "[Unit]\nStartLimitIntervalSec=0\n\n[Service]\nRestartSec=10\n"

// clientOverride stops a daemon before the host's monitor, so that it can tell the monitors before they hold an election.
const clientOverride = "[Unit]\nAfter=ceph-mon.target\n\n" + unitOverride

// Debian 13's Python module bcrypt cannot be loaded twice in one process, which keeps the manager from loading any of its own
// modules. Only the dashboard uses it, so the manager gets an empty one.
const (
	emptyModuleDir  = ownDir + "/python"
	managerOverride = clientOverride + "Environment=PYTHONPATH=" + emptyModuleDir + "\n"
)

var monitorLine = regexp.MustCompile(`(?m)^\s*mon[ _]host\s*=.*$`)

// renderConfig returns ceph.conf. It keeps the operator's changes to the old content.
func renderConfig(old string, c cephapi.HostConfig) string {
	if !fsidLine.MatchString(old) {
		old = fmt.Sprintf(configTemplate, c.FSID, c.Address, c.Address.Is4(), c.Address.Is6())
	}
	var monitors []string
	for _, name := range slices.Sorted(maps.Keys(c.Monitors)) {
		monitors = append(monitors, "[v2:"+c.Monitors[name].String()+"]")
	}
	return strings.TrimSpace(monitorLine.ReplaceAllLiteralString(old, "mon host = "+strings.Join(monitors, ","))) + "\n"
}

func checkFSID(want string) error {
	if own := configuredFSID(); own != want && (own != "" || readFile(configFile) != "") {
		return fmt.Errorf("%s belongs to another Ceph cluster: move it away if this host no longer needs it", configFile)
	}
	return nil
}

func configure(ctx context.Context, c cephapi.HostConfig) error {
	name, err := os.Hostname()
	if err := errors.Join(err, checkFSID(c.FSID)); err != nil {
		return err
	}
	name = cephapi.HostOf(name)
	files := map[string]string{configFile: renderConfig(readFile(configFile), c), emptyModuleDir + "/bcrypt.py": ""}
	for kind, text := range map[string]string{"mon": unitOverride, "mds": clientOverride, "osd": clientOverride, "mgr": managerOverride} {
		files["/etc/systemd/system/ceph-"+kind+"@.service.d/tripod.conf"] = text
	}
	for path, text := range files {
		if err := writeFile(ctx, path, text, 0o644); err != nil {
			return err
		}
	}
	if c.AdminKey != "" {
		if err := writeFile(ctx, "/etc/ceph/ceph.client.admin.keyring", keyring("client.admin", c.AdminKey), 0o600); err != nil {
			return err
		}
	}
	if c.MonitorKey != "" {
		if err := startMonitor(ctx, name, c); err != nil {
			return err
		}
	}
	if c.ManagerKey != "" {
		if err := startWithKey(ctx, "mgr", name, c.ManagerKey); err != nil {
			return err
		}
	}
	if c.MetadataServerKey != "" {
		return startWithKey(ctx, "mds", ceph.MetadataServerID(name), c.MetadataServerKey)
	}
	return nil
}

func unit(kind, id string) string { return "ceph-" + kind + "@" + id + ".service" }

func start(ctx context.Context, kind, id string) error {
	return runAll(ctx, []string{"chown", "-R", "ceph:ceph", daemonDir(kind, id)}, []string{"systemctl", "enable", "--now", "ceph.target", "ceph-" + kind + ".target", unit(kind, id)})
}

func startWithKey(ctx context.Context, kind, id, key string) error {
	path, entry := daemonDir(kind, id)+"/keyring", keyring(kind+"."+id, key)
	if readFile(path) != strings.TrimSpace(entry) {
		if err := writeFile(ctx, path, entry, 0o600); err != nil {
			return err
		}
	}
	return start(ctx, kind, id)
}

// criticalFreePercent is Ceph's mon_data_avail_crit, at which a monitor stops and refuses to start.
const criticalFreePercent = 5

// checkMonitorSpace checks the file system of the last of the directories that exists.
func checkMonitorSpace(dirs ...string) error {
	for _, dir := range slices.Backward(dirs) {
		var st unix.Statfs_t
		err := unix.Statfs(dir, &st)
		if errors.Is(err, unix.ENOENT) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read the free space of %s: %w", dir, err)
		}
		return checkFreePercent(dir, st.Bavail*100/max(st.Blocks, 1))
	}
	return nil
}

func checkFreePercent(dir string, percent uint64) error {
	if percent <= criticalFreePercent {
		return fmt.Errorf("only %d%% of %s are free, and a monitor stops at %d%%: free at least 15%%", percent, dir, criticalFreePercent)
	}
	return nil
}

// startMonitor creates a monitor's store in another directory first, so that an existing one is always complete.
func startMonitor(ctx context.Context, name string, c cephapi.HostConfig) error {
	if c.NewMonitor {
		if err := retire(ctx, cephapi.RetireRequest{FSID: c.FSID}); err != nil {
			return err
		}
	}
	if exists(daemonDir("mon", name)) {
		return start(ctx, "mon", name)
	}
	work := dataRoot + "/mon/new"
	if err := errors.Join(os.RemoveAll(work), os.MkdirAll(work, 0o700)); err != nil {
		return err
	}
	defer os.RemoveAll(work)
	keys := keyring("mon.", c.MonitorKey, "mon", "allow *")
	if c.AdminKey != "" {
		keys += keyring("client.admin", c.AdminKey, "mon", "allow *", "osd", "allow *", "mds", "allow *", "mgr", "allow *")
	}
	createMap := []string{"monmaptool", "--create", "--fsid", c.FSID}
	for _, monitor := range slices.Sorted(maps.Keys(c.Monitors)) {
		createMap = append(createMap, "--addv", monitor, "[v2:"+c.Monitors[monitor].String()+"]")
	}
	if err := os.WriteFile(work+"/keyring", []byte(keys), 0o600); err != nil {
		return err
	}
	err := runAll(ctx, append(createMap, work+"/map"),
		[]string{"ceph-mon", "--mkfs", "--id", name, "--mon-data", work + "/data", "--monmap", work + "/map", "--keyring", work + "/keyring", "--log-file="},
		[]string{"chmod", "700", work + "/data"}, []string{"sync", "--file-system", work})
	if err != nil {
		return err
	}
	if err := os.Rename(work+"/data", daemonDir("mon", name)); err != nil {
		return err
	}
	return start(ctx, "mon", name)
}

// retire moves the daemons' directories aside. A monitor's store can rebuild a cluster that has lost all others.
func retire(ctx context.Context, request cephapi.RetireRequest) error {
	if configuredFSID() != request.FSID {
		return nil
	}
	if request.OSD != nil {
		return retireOSD(ctx, fmt.Sprint(*request.OSD))
	}
	for _, kind := range []string{"mds", "mgr", "mon"} {
		for _, id := range daemonIDs(kind) {
			if _, err := run(ctx, "systemctl", "disable", "--now", unit(kind, id)); err != nil {
				return err
			}
			if err := os.Rename(daemonDir(kind, id), filepath.Join(dataRoot, kind, "removed-"+time.Now().UTC().Format("20060102T150405Z"))); err != nil {
				return err
			}
		}
	}
	return nil
}
