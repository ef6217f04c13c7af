package iscsi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// initiator accesses the host's iSCSI state in sysfs, /dev and open-iscsi's node database. The database is in db or
// legacyNodeDBDir, depending on the version and build of open-iscsi; Debian moved it in 2.1.10-3.
type initiator struct{ sysfsDir, devDir, nodeDBDir, legacyNodeDBDir string }

const (
	multipathTimeout = 10 * time.Second // for multipathd to create a multipath device
	loginTimeout     = 3 * time.Minute  // iscsid gives up after 30 seconds, unless the host's own node records set another limit
)

// Exit codes of iscsiadm.
const (
	exitSessionGone   = 2
	exitDatabaseError = 6  // a node record of any target could not be read or written
	exitSessionExists = 15 // already logged in to this portal
	exitNotFound      = 21
)

// iscsiadm runs iscsiadm and retries on database errors. The tool always reads the records of all targets, and fails if
// one is removed concurrently.
func iscsiadm(ctx context.Context, args ...string) error {
	for tries := 1; ; tries++ {
		_, err := hosttool.Tool{Name: "iscsiadm", Package: "open-iscsi"}.Run(ctx, args...)
		if hosttool.Code(err) != exitDatabaseError || tries == 10 || sleepBetweenPolls(ctx) != nil {
			return err
		}
	}
}

func (d disk) iscsiadmNodeArgs(portal string, args ...string) []string {
	return append([]string{"-m", "node", "-T", d.IQN, "-p", portal, "-I", d.Interface}, args...)
}

func readSysfsAttribute(path ...string) string {
	b, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(b))
}

// sessionsForTarget returns the sysfs directories of all sessions with a target, regardless of portal, interface and who logged
// in. A second session would expose the same disk twice.
func (h initiator) sessionsForTarget(iqn string) ([]string, error) {
	all, err := filepath.Glob(h.sysfsDir + "/class/iscsi_session/session*")
	return slices.DeleteFunc(all, func(s string) bool { return readSysfsAttribute(s, "targetname") != iqn }), err
}

// sessionUp reports whether a session is logged in. Scanning for a LUN through a failed session blocks for minutes.
func sessionUp(session string) bool {
	state := readSysfsAttribute(session, "state")
	return state == "LOGGED_IN" || state == ""
}

// login logs in to all portals and succeeds if at least one responds. Cancelling ctx does not interrupt the login,
// because iscsid would complete it anyway and leave a session that nothing logs out of.
func (h initiator) login(ctx context.Context, d disk, settings map[string]string) ([]string, error) {
	errs := make([]error, len(d.Portals))
	for i, p := range d.Portals {
		errs[i] = h.prepareRecord(ctx, d, p, settings)
	}
	loginCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loginTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, p := range d.Portals {
		if errs[i] != nil {
			continue
		}
		wg.Go(func() {
			if err := iscsiadm(loginCtx, d.iscsiadmNodeArgs(p, "--login")...); err != nil && hosttool.Code(err) != exitSessionExists {
				errs[i] = fmt.Errorf("log in at %s: %w", p, err)
			}
		})
	}
	wg.Wait()
	failed := errors.Join(errs...)
	for {
		sessions, err := h.sessionsForTarget(d.IQN)
		if len(sessions) > 0 || err != nil {
			return sessions, err
		}
		if failed != nil {
			return nil, failed
		}
		if err := sleepBetweenPolls(ctx); err != nil {
			return nil, fmt.Errorf("the kernel shows no session after the login: %w", err)
		}
	}
}

// lunPaths returns the sysfs directories of a LUN's block devices, one per session that exposes it. The LUN "*" matches
// all.
func (h initiator) lunPaths(sessions []string, lun string) (out []string) {
	for _, s := range sessions {
		found, _ := filepath.Glob(s + "/device/target*/*:" + lun + "/block/*")
		out = append(out, found...)
	}
	return out
}

// multipathDevice returns the name of the multipath device that holds a path, or "" if there is none.
func (h initiator) multipathDevice(lunPath string) string {
	holders, _ := filepath.Glob(lunPath + "/holders/dm-*")
	for _, m := range holders {
		if strings.HasPrefix(readSysfsAttribute(m, "dm/uuid"), "mpath-") {
			return filepath.Base(m)
		}
	}
	return ""
}

// waitForDevice waits for a LUN to appear in the sessions and returns its device path.
func (h initiator) waitForDevice(ctx context.Context, sessions []string, d disk) (string, error) {
	lun := strconv.Itoa(int(d.LUN))
	matching, err := d.filterSessionsByPortal(ctx, sessions)
	if err != nil {
		return "", err
	}
	if len(h.lunPaths(sessions, lun)) < len(sessions) {
		for _, s := range sessions {
			if !sessionUp(s) {
				continue
			}
			if err := h.scanLUN(s, lun); err != nil {
				return "", err
			}
		}
	}
	for first := (time.Time{}); ; {
		paths, name := h.lunPaths(matching, lun), ""
		if len(paths) > 0 && first.IsZero() {
			first = time.Now()
		}
		for _, w := range paths {
			if name = h.multipathDevice(w); name != "" {
				break
			}
		}
		up := len(slices.DeleteFunc(slices.Clone(sessions), func(s string) bool { return !sessionUp(s) }))
		timedOut := !first.IsZero() && time.Since(first) > multipathTimeout
		switch {
		case name != "":
		case len(paths) == 1 && (up <= 1 || timedOut):
			name = filepath.Base(paths[0])
		case timedOut:
			return "", fmt.Errorf("this host has %d paths to the LUN, but multipathd has not combined them: run `apt-get install multipath-tools`, or specify only one portal", len(paths))
		}
		if dev := filepath.Join(h.devDir, name); name != "" {
			if _, err := os.Stat(dev); err == nil {
				return dev, nil
			}
		}
		if err := sleepBetweenPolls(ctx); err != nil {
			if up == 0 {
				return "", fmt.Errorf("this host is logged in to the target, but the target no longer responds: %w", err)
			}
			return "", fmt.Errorf("this host is logged in, but the target does not expose this LUN to it; `iscsiadm -m session -P 3` lists the available LUNs: %w", err)
		}
	}
}

// scanLUN makes the kernel scan a session for a LUN.
func (h initiator) scanLUN(session, lun string) error {
	at, err := filepath.EvalSymlinks(session + "/device")
	if err != nil {
		return err
	}
	for dir := at; dir != "/" && dir != "."; dir = filepath.Dir(dir) {
		if name := filepath.Base(dir); strings.HasPrefix(name, "host") {
			return os.WriteFile(filepath.Join(h.sysfsDir, "class/scsi_host", name, "scan"), []byte("0 0 "+lun), 0)
		}
	}
	return fmt.Errorf("no SCSI host in %s", at)
}

// deviceBusy reports whether a disk is mounted or held by another block device. A file system may still be writing to
// the disk after it was unmounted.
func (h initiator) deviceBusy(lunPath string) (dev string, busy bool) {
	name := h.multipathDevice(lunPath)
	if name == "" {
		name = filepath.Base(lunPath)
	}
	dev = filepath.Join(h.devDir, name)
	fd, err := unix.Open(dev, unix.O_RDONLY|unix.O_EXCL|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		_ = unix.Close(fd)
	}
	return dev, errors.Is(err, unix.EBUSY)
}

func (h initiator) checkLUNUnused(d disk) error {
	sessions, err := h.sessionsForTarget(d.IQN)
	for _, path := range h.lunPaths(sessions, strconv.Itoa(int(d.LUN))) {
		if dev, busy := h.deviceBusy(path); busy {
			return fmt.Errorf("%s is still in use on this host or has pending writes", dev)
		}
	}
	return err
}

// deleteDevices removes an unused LUN's devices from the kernel, because the LUN may refer to a different disk the next
// time.
func (h initiator) deleteDevices(ctx context.Context, sessions []string, d disk) error {
	if err := h.checkLUNUnused(d); err != nil {
		return err
	}
	paths := h.lunPaths(sessions, strconv.Itoa(int(d.LUN)))
	for _, w := range paths {
		if name := h.multipathDevice(w); name != "" {
			// Use --retry, because udev briefly opens a device after it is unmounted.
			if _, err := (hosttool.Tool{Name: "dmsetup", Package: "dmsetup"}).Run(ctx, "remove", "--retry", "--", readSysfsAttribute(w, "holders", name, "dm/name")); err != nil {
				return err
			}
		}
	}
	for _, w := range paths {
		if err := os.WriteFile(filepath.Join(w, "device/delete"), []byte("1"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// logout closes the sessions with a target and removes noded's node records, which hold the password. It does nothing
// while another program on this host uses a LUN of the target.
func (h initiator) logout(ctx context.Context, iqn string, sessions []string) error {
	for _, w := range h.lunPaths(sessions, "*") {
		if _, busy := h.deviceBusy(w); busy {
			return nil
		}
	}
	if err := iscsiadm(ctx, "-m", "node", "-T", iqn, "--logout"); err != nil && hosttool.Code(err) != exitNotFound && hosttool.Code(err) != exitSessionGone {
		return fmt.Errorf("log out: %w", err)
	}
	return h.removeRecords(iqn)
}

func sleepBetweenPolls(ctx context.Context) error {
	t := time.NewTimer(100 * time.Millisecond)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}
