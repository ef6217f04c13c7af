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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/internal/hosttool"
)

// ours are the settings of records that noded makes: nothing is logged in to at boot, before the pods' own time, only
// the disks of volumes are looked for, and a portal that does not answer is given up after half a minute.
var ours = map[string]string{"node.startup": "manual", "node.session.scan": "manual", "node.session.initial_login_retry_max": "2"}

// mark is in the records that noded writes to. open-iscsi reads over it, and leaves it out when it writes them itself:
// then they are somebody else's.
const mark = "# noded"

// static is in records that `-o new` made, and not in those of a discovery; open is in those without a password.
const (
	static = "\nnode.discovery_type = static\n"
	open   = "\nnode.session.auth.authmethod = None\n"
)

// keys are the settings that Secrets have.
var keys = []string{"node.session.auth.username", "node.session.auth.password", "node.session.auth.username_in", "node.session.auth.password_in"}

// prepare sees that there is open-iscsi's record of a portal, with the settings in it. iscsiadm takes them as
// arguments alone, which every process of the host can read.
//
// A record that was there before is used as it is. If the volume has a password, it is put into one that has none, as
// those of a discovery, until the last pod leaves the target.
func (h host) prepare(ctx context.Context, d disk, portal string, settings map[string]string) error {
	file, text, err := h.file(d, portal)
	made := errors.Is(err, fs.ErrNotExist) || strings.Contains(text, mark) && strings.Contains(text, static)
	if err == nil && !made { // an upgrade of open-iscsi may have left the file in a directory that it no longer reads
		made = hosttool.Code(iscsiadm(ctx, d.record(portal, "-o", "show")...)) == notFound
	}
	if made { // anew, for a password that changed
		if err := iscsiadm(ctx, d.record(portal, "-o", "new")...); err != nil {
			return err
		}
		file, text, err = h.file(d, portal)
	}
	all := maps.Clone(settings)
	switch {
	case err != nil:
		return err
	case made:
		all = maps.Clone(ours)
		maps.Copy(all, settings)
	case strings.Contains(text, mark):
		text = without(text)
	case len(settings) == 0:
		return nil
	case !strings.Contains(text, open):
		return fmt.Errorf("this host has a password for the target that is not the volume's; where nobody needs it, `iscsiadm -m node -T %s -o delete` lets noded make its own record", d.IQN)
	}
	return h.write(d.IQN, file, merge(text, all))
}

// write takes another name outside of the records first: iscsiadm takes whatever is there for one.
func (h host) write(iqn, file, text string) error {
	db, _, _ := strings.Cut(file, "/"+iqn+"/")
	beside := filepath.Join(filepath.Dir(db), ".noded-"+iqn)
	if err := atomicfile.Write(beside, strings.NewReader(text), 0o600); err != nil {
		return err
	}
	return atomicfile.Rename(beside, file)
}

// clear removes the records of a target that noded made, and what it wrote into others.
func (h host) clear(iqn string) error {
	return errors.Join(h.clearIn(h.db, iqn), h.clearIn(h.oldDB, iqn))
}

func (h host) clearIn(db, iqn string) error {
	dir := filepath.Join(db, iqn)
	err := filepath.WalkDir(dir, func(file string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(file)
		text := string(b)
		switch {
		case err != nil || !strings.Contains(text, mark):
			return err
		case strings.Contains(text, static):
			err = os.Remove(file)
			_ = os.Remove(filepath.Dir(file)) // if that was all
			return err
		}
		return h.write(iqn, file, without(text))
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove noded's records of the target from %s: %w", dir, err)
	}
	return nil
}

// file finds open-iscsi's record of a portal, and reads it. If both directories have one, it is the newer one.
func (h host) file(d disk, portal string) (path, text string, err error) {
	address, port, err := net.SplitHostPort(portal)
	if err != nil {
		return "", "", err
	}
	at := address + "," + port
	var newest time.Time
	for _, db := range []string{h.db, h.oldDB} {
		dir := filepath.Join(db, d.IQN)
		err := filepath.WalkDir(dir, func(p string, e fs.DirEntry, err error) error {
			rel, _ := filepath.Rel(dir, p)
			// ADDRESS,PORT or ADDRESS,PORT,GROUP/INTERFACE, as open-iscsi's version has it.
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
		return "", "", fmt.Errorf("find open-iscsi's record of portal %s in %s or %s: %w", portal, h.db, h.oldDB, fs.ErrNotExist)
	}
	b, err := os.ReadFile(path)
	return path, string(b), err
}

// merge puts settings into a record's text, in place of those that are there, and marks it.
func merge(record string, settings map[string]string) string {
	set := []string{mark}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		set = append(set, name+" = "+settings[name])
	}
	return edit(record, set, func(name string) bool { _, there := settings[name]; return there })
}

// without takes out of a record what merge put into one without a password.
func without(record string) string {
	return edit(record, []string{strings.TrimSpace(open)}, func(name string) bool {
		return name == mark || name == "node.session.auth.authmethod" || slices.Contains(keys, name)
	})
}

// edit adds lines at a record's end, and drops others by their names.
func edit(record string, add []string, drop func(name string) bool) string {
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
