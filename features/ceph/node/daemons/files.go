package daemons

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

const (
	configFile = "/etc/ceph/ceph.conf"
	dataRoot   = "/var/lib/ceph"
	// ownDir marks a host that Tripod has set up. It has a file osd.ID with each OSD's memory in bytes.
	ownDir = dataRoot + "/tripod"
)

var fsidLine = regexp.MustCompile(`(?m)^\s*fsid\s*=\s*(\S+)`)

// run runs a program with Debian's usual umask instead of noded's.
func run(ctx context.Context, args ...string) (string, error) {
	out, err := hosttool.Tool{Name: "sh", Leave: true}.Run(ctx, append([]string{"-c", `umask 022; DEBIAN_FRONTEND=noninteractive exec "$@"`, "sh"}, args...)...)
	if exit, ok := err.(*hosttool.ExitError); ok {
		exit.Name, exit.Output = args[0], exit.Output[max(0, len(exit.Output)-2000):]
	}
	return out, err
}

func runAll(ctx context.Context, commands ...[]string) error {
	for _, command := range commands {
		if _, err := run(ctx, command...); err != nil {
			return err
		}
	}
	return nil
}

func readFile(path string) string {
	data, _ := os.ReadFile(path)
	return strings.TrimSpace(string(data))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// writeFile also creates the file's directory, which everybody may enter.
func writeFile(ctx context.Context, path, content string, mode os.FileMode) error {
	if _, err := run(ctx, "mkdir", "-p", filepath.Dir(path)); err != nil {
		return err
	}
	return atomicfile.Write(path, strings.NewReader(content), mode)
}

// keyring returns an entry of a keyring file. caps alternates between a daemon type and its capabilities.
func keyring(entity, key string, caps ...string) string {
	text := fmt.Sprintf("[%s]\n\tkey = %s\n", entity, key)
	for i := 0; i < len(caps); i += 2 {
		text += fmt.Sprintf("\tcaps %s = %q\n", caps[i], caps[i+1])
	}
	return text
}

func daemonDir(kind, id string) string { return filepath.Join(dataRoot, kind, "ceph-"+id) }

// daemonIDs lists this host's daemons of one kind.
func daemonIDs(kind string) (ids []string) {
	dirs, _ := filepath.Glob(daemonDir(kind, "*"))
	for _, dir := range dirs {
		ids = append(ids, strings.TrimPrefix(filepath.Base(dir), "ceph-"))
	}
	return ids
}

// configuredFSID returns "" if the host has no Ceph configuration.
func configuredFSID() string {
	if match := fsidLine.FindStringSubmatch(readFile(configFile)); match != nil {
		return match[1]
	}
	return ""
}

// ReservedMemory returns the bytes that pods must leave to the Ceph daemons that Tripod has set up on this host.
func ReservedMemory() (bytes int64) {
	if !exists(ownDir) {
		return 0
	}
	bytes = int64(len(daemonIDs("mon"))) * cephapi.MonitorMemory
	for _, id := range daemonIDs("osd") {
		memory, err := strconv.ParseInt(readFile(ownDir+"/osd."+id), 10, 64)
		if err != nil {
			memory = cephapi.DefaultDiskMemory
		}
		bytes += memory
	}
	return bytes
}
