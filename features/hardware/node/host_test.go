package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
)

// fakeHost has a sysfs, and a directory that is the only one in PATH.
type fakeHost struct {
	t          *testing.T
	sysfs, bin string
}

func newFakeHost(t *testing.T) fakeHost {
	t.Helper()
	h := fakeHost{t: t, sysfs: t.TempDir(), bin: t.TempDir()}
	t.Setenv("PATH", h.bin)
	return h
}

func (h fakeHost) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h fakeHost) write(dir string, attributes map[string]string) {
	h.t.Helper()
	for name, value := range attributes {
		path := filepath.Join(h.sysfs, dir, name)
		h.must(os.MkdirAll(filepath.Dir(path), 0o755))
		h.must(os.WriteFile(path, []byte(value+"\n"), 0o644))
	}
}

func (h fakeHost) link(name, target string) {
	h.t.Helper()
	path := filepath.Join(h.sysfs, name)
	h.must(os.MkdirAll(filepath.Dir(path), 0o755))
	h.must(os.Symlink(filepath.Join(h.sysfs, target), path))
}

// addDisk adds a SCSI device with one partition below a bus, such as ata1, and returns its directory.
func (h fakeHost) addDisk(name, bus, vendor, serial string) string {
	h.t.Helper()
	dir := "devices/pci0000:00/" + bus + "/host0/block/" + name
	h.write(dir, map[string]string{"size": "7814037168", "device/vendor": vendor, "device/model": "EXAMPLE HD4000  ", name + "1/partition": "1"})
	h.setSerial(dir, serial)
	h.link("block/"+name, dir)
	return dir
}

func (h fakeHost) setSerial(dir, serial string) {
	h.t.Helper()
	h.must(os.WriteFile(filepath.Join(h.sysfs, dir, "device/vpd_pg80"), []byte("\x00\x80\x00\x0a    "+serial), 0o644))
}

func (h fakeHost) install(program, script string) {
	h.t.Helper()
	h.must(os.WriteFile(filepath.Join(h.bin, program), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
}

// wantWarnings compares each warning, in the form "CODE SUBJECT: MESSAGE", with the start of the expected text.
func wantWarnings(t *testing.T, got []health.Warning, want ...string) {
	t.Helper()
	var lines []string
	for _, w := range got {
		lines = append(lines, string(w.Code)+" "+w.Subject+": "+w.Message)
	}
	if len(lines) != len(want) {
		t.Fatalf("got %q, want %q", lines, want)
	}
	for i, line := range lines {
		if !strings.HasPrefix(line, want[i]) {
			t.Errorf("got %q, want %q", line, want[i])
		}
	}
}
