package iscsi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// defaultSettings apply to the node records that noded creates. They disable login at boot and automatic LUN scans, and
// give up on an unresponsive portal after 30 seconds.
var defaultSettings = map[string]string{"node.startup": "manual", "node.session.scan": "manual", "node.session.initial_login_retry_max": "2"}

// ownerMarker identifies the node records that noded has written. open-iscsi ignores it and drops it when it rewrites a
// record, which then no longer belongs to noded.
const ownerMarker = "# noded"

// staticDiscoveryLine appears in records that were created with `-o new` rather than by discovery. noAuthLine appears in records
// without a password.
const (
	staticDiscoveryLine = "\nnode.discovery_type = static\n"
	noAuthLine          = "\nnode.session.auth.authmethod = None\n"
)

// chapKeys lists the settings that are read from a CHAP Secret.
var chapKeys = []string{"node.session.auth.username", "node.session.auth.password", "node.session.auth.username_in", "node.session.auth.password_in"}

// prepareRecord ensures that open-iscsi has a node record for the portal with the given settings. It edits the file
// directly, because iscsiadm accepts settings only as arguments, which every process on the host can read.
//
// An existing record is reused. If it has no password, as after a discovery, the volume's password is added to it until
// the last pod releases the target.
func (h initiator) prepareRecord(ctx context.Context, d disk, portal string, settings map[string]string) error {
	file, text, err := h.findRecord(d, portal)
	create := errors.Is(err, fs.ErrNotExist) || strings.Contains(text, ownerMarker) && strings.Contains(text, staticDiscoveryLine)
	if err == nil && !create { // an upgrade of open-iscsi may have left the file in a directory that it no longer reads
		create = hosttool.Code(iscsiadm(ctx, d.iscsiadmNodeArgs(portal, "-o", "show")...)) == exitNotFound
	}
	if create { // recreate the record, because the password may have changed
		if err := iscsiadm(ctx, d.iscsiadmNodeArgs(portal, "-o", "new")...); err != nil {
			return err
		}
		file, text, err = h.findRecord(d, portal)
	}
	all := maps.Clone(settings)
	switch {
	case err != nil:
		return err
	case create:
		all = maps.Clone(defaultSettings)
		maps.Copy(all, settings)
	case strings.Contains(text, ownerMarker):
		text = stripCredentials(text)
	case len(settings) == 0:
		return nil
	case !strings.Contains(text, noAuthLine):
		return fmt.Errorf("this host already has its own CHAP password for the target; if it is not needed, run `iscsiadm -m node -T %s -o delete` so that noded can create its own record", d.IQN)
	}
	return h.writeRecord(d.IQN, file, mergeSettings(text, all))
}

// writeRecord replaces a node record atomically. The temporary file is outside the database directory, because iscsiadm
// treats every file in there as a record.
func (h initiator) writeRecord(iqn, file, text string) error {
	db, _, _ := strings.Cut(file, "/"+iqn+"/")
	tmp := filepath.Join(filepath.Dir(db), ".noded-"+iqn)
	if err := atomicfile.Write(tmp, strings.NewReader(text), 0o600); err != nil {
		return err
	}
	return atomicfile.Rename(tmp, file)
}

// removeRecords deletes the target's records that noded created, and removes noded's settings from the others.
func (h initiator) removeRecords(iqn string) error {
	return errors.Join(h.removeRecordsIn(h.nodeDBDir, iqn), h.removeRecordsIn(h.legacyNodeDBDir, iqn))
}

func (h initiator) removeRecordsIn(db, iqn string) error {
	dir := filepath.Join(db, iqn)
	err := filepath.WalkDir(dir, func(file string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(file)
		text := string(b)
		switch {
		case err != nil || !strings.Contains(text, ownerMarker):
			return err
		case strings.Contains(text, staticDiscoveryLine):
			err = os.Remove(file)
			_ = os.Remove(filepath.Dir(file)) // succeeds only if the directory is now empty
			return err
		}
		return h.writeRecord(iqn, file, stripCredentials(text))
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove noded's records of the target from %s: %w", dir, err)
	}
	return nil
}

// findRecord returns the path and text of the node record for a portal. If both databases have one, it returns the
// newer.
func (h initiator) findRecord(d disk, portal string) (path, text string, err error) {
	address, port, err := net.SplitHostPort(portal)
	if err != nil {
		return "", "", err
	}
	at := address + "," + port
	var newest time.Time
	for _, db := range []string{h.nodeDBDir, h.legacyNodeDBDir} {
		dir := filepath.Join(db, d.IQN)
		err := filepath.WalkDir(dir, func(p string, e fs.DirEntry, err error) error {
			rel, _ := filepath.Rel(dir, p)
			// The layout is ADDRESS,PORT or ADDRESS,PORT,GROUP/INTERFACE, depending on the version of open-iscsi.
			if err != nil || !e.Type().IsRegular() || rel != at && (!strings.HasPrefix(rel, at+",") || e.Name() != d.Interface) {
				return err
			}
			info, err := e.Info()
			if err == nil && (path == "" || info.ModTime().After(newest)) {
				path, newest = p, info.ModTime()
			}
			return err
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", "", fmt.Errorf("find open-iscsi's record of portal %s in %s: %w", portal, dir, err)
		}
	}
	if path == "" {
		return "", "", fmt.Errorf("find open-iscsi's record of portal %s in %s or %s: %w", portal, h.nodeDBDir, h.legacyNodeDBDir, fs.ErrNotExist)
	}
	b, err := os.ReadFile(path)
	return path, string(b), err
}

// mergeSettings adds or replaces settings in a record's text and adds ownerMarker.
func mergeSettings(record string, settings map[string]string) string {
	set := []string{ownerMarker}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		set = append(set, name+" = "+settings[name])
	}
	return editRecord(record, set, func(name string) bool { _, ok := settings[name]; return ok })
}

// stripCredentials undoes mergeSettings for a record that originally had no password.
func stripCredentials(record string) string {
	return editRecord(record, []string{strings.TrimSpace(noAuthLine)}, func(name string) bool {
		return name == ownerMarker || name == "node.session.auth.authmethod" || slices.Contains(chapKeys, name)
	})
}

// editRecord appends lines to a record and removes the settings for which drop returns true.
func editRecord(record string, add []string, drop func(name string) bool) string {
	var out []string
	for line := range strings.Lines(record) {
		line = strings.TrimRight(line, "\r\n")
		name, _, _ := strings.Cut(line, "=")
		if strings.HasPrefix(line, "# END") {
			out, add = append(out, add...), nil
		}
		if !drop(strings.TrimSpace(name)) {
			out = append(out, line)
		}
	}
	return strings.Join(append(out, add...), "\n") + "\n"
}
