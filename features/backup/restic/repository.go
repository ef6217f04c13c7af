// Package restic runs the restic program against a repository that an http.Handler serves.
//
// restic gets no credentials of the destination. It reaches the handler through a private Unix socket, reads passwords
// from pipes, and dies with the calling process.
package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// ErrDamaged means that the destination answered, but that data in the repository is missing or corrupt.
var ErrDamaged = errors.New("the backup data is damaged")

// ErrNoSpace means that the target of a restore is full.
var ErrNoSpace = errors.New("the files do not fit")

var (
	errIncomplete  = errors.New("the snapshot is incomplete")
	errPathTooLong = errors.New("restic cannot create a file")
)

// hostName replaces the real host name in keys and snapshots, because the host that writes a repository can change.
const hostName = "tripod"

// Repository is one restic repository. Its methods wrap sitebackup.ErrFull and ErrDamaged where they apply.
type Repository struct {
	// Program is the path of restic. The default is the result of Find.
	Program string
	// Handler serves version 2 of restic's REST protocol, with the repository at "/".
	Handler  http.Handler
	Password sitebackup.Secret
	// TempDir is a directory on a disk. Each run keeps its packs and its cache in a subdirectory, and removes it.
	TempDir string
	// Progress may be nil. A method counts from zero, and makes one call at a time.
	Progress func(sitebackup.Progress)
}

// SetSecondPassword adds a password, and then removes all keys except for the new one and that of r.Password.
func (r Repository) SetSecondPassword(ctx context.Context, password sitebackup.Secret) error {
	keys, err := query[[]struct {
		ID      string
		Current bool
	}](ctx, r, "key", "list")
	if err != nil {
		return err
	}
	add := []string{"key", "add", "--host=" + hostName, "--user=recovery", "--new-password-file=" + childNewPassword}
	if err := r.run(ctx, command{args: add, newPassword: password}); err != nil {
		return err
	}
	for _, key := range keys {
		if key.Current {
			continue
		}
		if err := r.run(ctx, command{args: []string{"key", "remove", key.ID}}); err != nil {
			return err
		}
	}
	return nil
}

// Check reads all data back. It takes no lock, so nothing may change the repository meanwhile.
func (r Repository) Check(ctx context.Context) error {
	progress := newProgressMeter(r.Progress, r.packBytes(ctx))
	defer progress.flush()
	return r.run(ctx, command{args: []string{"check", "--read-data", "--no-lock"}, downloads: progress})
}

// packBytes returns the size of all packs, or 0 if it is unknown.
func (r Repository) packBytes(ctx context.Context) (total int64) {
	var packs []struct{ Size int64 }
	_, body := request(ctx, r.Handler, http.MethodGet, packsPath)
	if json.Unmarshal(body, &packs) != nil {
		return 0
	}
	for _, pack := range packs {
		total += pack.Size
	}
	return total
}

// Prune deletes the data that no snapshot uses. At a full destination, it deletes only packs that are entirely unused.
func (r Repository) Prune(ctx context.Context) error {
	err := r.run(ctx, command{args: []string{"prune"}})
	if errors.Is(err, sitebackup.ErrFull) {
		return r.run(ctx, command{args: []string{"prune", "--max-repack-size=0"}})
	}
	return err
}

// query runs a read-only command that prints one JSON value.
func query[T any](ctx context.Context, r Repository, args ...string) (value T, err error) {
	var out bytes.Buffer
	if err := r.run(ctx, command{args: append(args, "--no-lock"), stdout: &out}); err != nil {
		return value, err
	}
	if err := json.Unmarshal(out.Bytes(), &value); err != nil {
		return value, fmt.Errorf("decode the output of restic %s: %w", args[0], err)
	}
	return value, nil
}
