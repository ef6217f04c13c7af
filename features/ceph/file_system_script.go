package ceph

import (
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// scriptStart is the Python code that precedes copyScript and migrationScript.
//
//go:embed file_system_script.py
var scriptStart string

// scriptOptions let a script read and write ACLs, and files of any owner.
var scriptOptions = []string{ACLOption, "--client-permissions=false", "--log-file=", "--admin-socket="}

const sessionCleanupTimeout = 30 * time.Second

// script runs the steps of a Python program, each in a new CephFS client.
type script struct {
	code, session, group, fileSystem string
	user                             Client
}

// withSession calls use with a new name for a volume's scripts and unfinished copy. It ends their sessions after an error.
func (f FileSystem) withSession(ctx context.Context, volume string, use func(session string) error) error {
	session := partialSubvolumePrefix(volume) + strings.ToLower(rand.Text())
	copiesInProgress.Store(session, true)
	defer copiesInProgress.Delete(session)
	err := use(session)
	if err == nil {
		return nil
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), sessionCleanupTimeout)
	defer cancel()
	_ = f.endCopySessions(cleanup, func(name string) bool { return name == session }) // RemoveAbandonedCopies tries again.
	return err
}

// newScript creates the user that all scripts share. The peers' own user needs no rights in the file system.
//
// It is not limited to a path, because Ceph 16 then denies it the files of a snapshot whose directory has been deleted. The
// right p lets it set a directory's RADOS namespace and quota.
func (f FileSystem) newScript(ctx context.Context, code, session, group string) (script, error) {
	monitor := fmt.Sprintf(`allow r fsname=%s, allow command "config-key set" with key prefix %[2]q, `+
		`allow command "config-key rm" with key prefix %[2]q`, f.Name, copyClientPrefix)
	user, err := f.Client.ensureUser(ctx, copyUserPrefix+f.Name,
		"mon", monitor, "mds", "allow rwp fsname="+f.Name, "osd", "allow rw tag cephfs data="+f.Name)
	if err != nil {
		return script{}, err
	}
	return script{code: code, session: session, group: group, fileSystem: f.Name, user: user}, nil
}

func (s script) run(ctx context.Context, step string, args ...string) (string, error) {
	python := hosttool.Tool{Name: "python3", Package: "ceph-common", Input: string(s.user.Key)}
	start := []string{"-I", "-c", scriptStart + s.code, step, copyClientPrefix + s.session, s.group}
	return python.Run(ctx, slices.Concat(start, args, s.user.Options(), scriptOptions, []string{"--client-fs=" + s.fileSystem})...)
}
