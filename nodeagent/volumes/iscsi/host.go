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

	"github.com/tripod-cluster/tripod/internal/hosttool"
)

// host is where the kernel and open-iscsi have their state. open-iscsi keeps its records in db or in oldDB, depending
// on its version and on how it was built; Debian moved them with 2.1.10-3.
type host struct{ sys, dev, db, oldDB string }

const (
	mapWait   = 10 * time.Second // for multipathd to make one disk of the ways to it
	loginWait = 3 * time.Minute  // iscsid gives up after half a minute, or as the host's own records say
)

// Exit codes of iscsiadm.
const (
	sessionGone   = 2
	database      = 6  // it could not read or write a record, of any target
	sessionExists = 15 // for a login to where one is logged in
	notFound      = 21
)

// iscsiadm reads the records of all targets, whichever it is called for, and fails if one goes meanwhile.
func iscsiadm(ctx context.Context, args ...string) error {
	for tries := 1; ; tries++ {
		_, err := hosttool.Tool{Name: "iscsiadm", Package: "open-iscsi"}.Run(ctx, args...)
		if hosttool.Code(err) != database || tries == 10 || rest(ctx) != nil {
			return err
		}
	}
}

func (d disk) record(portal string, args ...string) []string {
	return append([]string{"-m", "node", "-T", d.IQN, "-p", portal, "-I", d.Interface}, args...)
}

func attribute(path ...string) string {
	b, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(b))
}

// sessions returns the kernel's directories of the sessions with a target. By which portal and interface, and who
// logged in, makes no difference: through a second session the same disk would be there twice.
func (h host) sessions(iqn string) ([]string, error) {
	all, err := filepath.Glob(h.sys + "/class/iscsi_session/session*")
	return slices.DeleteFunc(all, func(s string) bool { return attribute(s, "targetname") != iqn }), err
}

// answers says whether a session is up. Who asks for a disk by one that is not waits for minutes.
func answers(session string) bool {
	state := attribute(session, "state")
	return state == "LOGGED_IN" || state == ""
}

// login logs in at all portals, of which one has to answer. It is not cut short: iscsid would go on, and log in when
// nobody is there any more to log out.
func (h host) login(ctx context.Context, d disk, settings map[string]string) ([]string, error) {
	errs := make([]error, len(d.Portals))
	for i, p := range d.Portals {
		errs[i] = h.prepare(ctx, d, p, settings)
	}
	whole, cancel := context.WithTimeout(context.WithoutCancel(ctx), loginWait)
	defer cancel()
	var wg sync.WaitGroup
	for i, p := range d.Portals {
		if errs[i] != nil {
			continue
		}
		wg.Go(func() {
			if err := iscsiadm(whole, d.record(p, "--login")...); err != nil && hosttool.Code(err) != sessionExists {
				errs[i] = fmt.Errorf("log in at %s: %w", p, err)
			}
		})
	}
	wg.Wait()
	failed := errors.Join(errs...)
	for {
		sessions, err := h.sessions(d.IQN)
		if len(sessions) > 0 || err != nil {
			return sessions, err
		}
		if failed != nil {
			return nil, failed
		}
		if err := rest(ctx); err != nil {
			return nil, fmt.Errorf("the kernel shows no session after the login: %w", err)
		}
	}
}

// ways returns the kernel's directories of a disk by its number, one for each session that shows it; "*" is all disks.
func (h host) ways(sessions []string, lun string) (out []string) {
	for _, s := range sessions {
		found, _ := filepath.Glob(s + "/device/target*/*:" + lun + "/block/*")
		out = append(out, found...)
	}
	return out
}

// mapped returns the name of the device that multipathd made of a way to a disk; "": none.
func (h host) mapped(way string) string {
	holders, _ := filepath.Glob(way + "/holders/dm-*")
	for _, m := range holders {
		if strings.HasPrefix(attribute(m, "dm/uuid"), "mpath-") {
			return filepath.Base(m)
		}
	}
	return ""
}

// device waits for a disk of the sessions, and returns its device.
func (h host) device(ctx context.Context, sessions []string, d disk) (string, error) {
	lun := strconv.Itoa(int(d.LUN))
	own, err := d.atPortals(ctx, sessions)
	if err != nil {
		return "", err
	}
	if len(h.ways(sessions, lun)) < len(sessions) {
		for _, s := range sessions {
			if !answers(s) {
				continue
			}
			if err := h.scan(s, lun); err != nil {
				return "", err
			}
		}
	}
	for first := (time.Time{}); ; {
		ways, name := h.ways(own, lun), ""
		if len(ways) > 0 && first.IsZero() {
			first = time.Now()
		}
		for _, w := range ways {
			if name = h.mapped(w); name != "" {
				break
			}
		}
		up := len(slices.DeleteFunc(slices.Clone(sessions), func(s string) bool { return !answers(s) }))
		late := !first.IsZero() && time.Since(first) > mapWait
		switch {
		case name != "":
		case len(ways) == 1 && (up <= 1 || late):
			name = filepath.Base(ways[0])
		case late:
			return "", fmt.Errorf("this host sees it %d times, by several portals, and no multipathd makes one disk of them: `apt-get install multipath-tools`, or name one portal alone", len(ways))
		}
		if dev := filepath.Join(h.dev, name); name != "" {
			if _, err := os.Stat(dev); err == nil {
				return dev, nil
			}
		}
		if err := rest(ctx); err != nil {
			if up == 0 {
				return "", fmt.Errorf("this host is logged in to the target, which does not answer any more: %w", err)
			}
			return "", fmt.Errorf("the target is logged in to, and shows no such disk to this host; `iscsiadm -m session -P 3` lists what it shows: %w", err)
		}
	}
}

// scan has the kernel look for a disk.
func (h host) scan(session, lun string) error {
	at, err := filepath.EvalSymlinks(session + "/device")
	if err != nil {
		return err
	}
	for dir := at; dir != "/" && dir != "."; dir = filepath.Dir(dir) {
		if name := filepath.Base(dir); strings.HasPrefix(name, "host") {
			return os.WriteFile(filepath.Join(h.sys, "class/scsi_host", name, "scan"), []byte("0 0 "+lun), 0)
		}
	}
	return fmt.Errorf("no SCSI host in %s", at)
}

// held says whether this host has a disk in use: it is mounted, or part of something bigger. Its file system may still
// be writing after it was unmounted.
func (h host) held(way string) (dev string, held bool) {
	name := h.mapped(way)
	if name == "" {
		name = filepath.Base(way)
	}
	dev = filepath.Join(h.dev, name)
	fd, err := unix.Open(dev, unix.O_RDONLY|unix.O_EXCL|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		_ = unix.Close(fd)
	}
	return dev, errors.Is(err, unix.EBUSY)
}

// forget has the kernel forget a disk that no pod has any more: there may be another one at its number the next time.
func (h host) forget(ctx context.Context, sessions []string, d disk) error {
	ways := h.ways(sessions, strconv.Itoa(int(d.LUN)))
	for _, w := range ways {
		if dev, held := h.held(w); held {
			return fmt.Errorf("%s is still in use on this host, or has not taken yet what was written", dev)
		}
		if name := h.mapped(w); name != "" {
			// It retries while udev looks at what was unmounted.
			if _, err := (hosttool.Tool{Name: "dmsetup", Package: "dmsetup"}).Run(ctx, "remove", "--retry", "--", attribute(w, "holders", name, "dm/name")); err != nil {
				return err
			}
		}
	}
	for _, w := range ways {
		if err := os.WriteFile(filepath.Join(w, "device/delete"), []byte("1"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// logout ends the sessions with a target, unless somebody else of this host has disks of it in use, and takes noded's
// records with the password away.
func (h host) logout(ctx context.Context, iqn string, sessions []string) error {
	for _, w := range h.ways(sessions, "*") {
		if _, held := h.held(w); held {
			return nil
		}
	}
	if err := iscsiadm(ctx, "-m", "node", "-T", iqn, "--logout"); err != nil && hosttool.Code(err) != notFound && hosttool.Code(err) != sessionGone {
		return fmt.Errorf("log out: %w", err)
	}
	return h.clear(iqn)
}

func rest(ctx context.Context) error {
	t := time.NewTimer(100 * time.Millisecond)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-t.C:
		return nil
	}
}
