package apiserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// copiedFile is a file of the operator that upstream reloads without limits. Upstream gets a copy that has been checked.
type copiedFile struct {
	name string
	// source is empty if the operator has set no such file.
	source, path string
}

func encryptionCopy(s *settings) copiedFile {
	return copiedFile{name: "encryption", source: s.EncryptionConfig, path: filepath.Join(s.RuntimeDir, "encryption.yaml")}
}

func authorizationCopy(s *settings) copiedFile {
	return copiedFile{name: "authorization", source: s.AuthorizationConfig, path: filepath.Join(s.RuntimeDir, "authorization.yaml")}
}

// create returns the path for upstream, which is empty if there is no source.
func (c copiedFile) create() (string, error) {
	if c.source == "" {
		return "", nil
	}
	_, err := c.update()
	return c.path, err
}

func (c copiedFile) update() (changed bool, err error) {
	text, err := inputlimit.File.ReadYAMLFile(c.source)
	if err != nil {
		return false, fmt.Errorf("%s configuration: %w", c.name, err)
	}
	if changed, err = replaceRuntimeFile(c.path, text); err != nil {
		return false, fmt.Errorf("copy the %s configuration: %w", c.name, err)
	}
	return changed, nil
}

// followFiles passes the changes of the operator's files on to upstream until ctx ends.
func followFiles(ctx context.Context, s *settings) {
	var followers sync.WaitGroup
	for _, c := range []copiedFile{encryptionCopy(s), authorizationCopy(s)} {
		followers.Go(func() { followFile(ctx, s, c.name, c.source, c.update) })
	}
	followFile(ctx, s, "authentication", s.AuthenticationConfig, func() (bool, error) { return writeAuthentication(s) })
	followers.Wait()
}

// replaceRuntimeFile gives upstream a new version of a file that it reloads, and reports whether that differs.
func replaceRuntimeFile(path string, content []byte) (changed bool, err error) {
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if err == nil && bytes.Equal(old, content) {
		return false, nil
	}
	// Upstream must never read half a file.
	next := path + ".new"
	if err := os.WriteFile(next, content, 0o600); err != nil {
		return false, err
	}
	return true, os.Rename(next, path)
}

// followFile calls write until ctx ends. A file that cannot be used is logged once, and the previous one stays in effect.
func followFile(ctx context.Context, s *settings, name, path string, write func() (changed bool, err error)) {
	if path == "" {
		return
	}
	t := time.NewTicker(s.ReloadInterval / 4) // The file comes through the store, and upstream needs half of the time to notice the copy.
	defer t.Stop()
	logged := ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		changed, err := write()
		switch {
		case err == nil:
			logged = ""
			if changed {
				slog.Info(name+" configuration changed", "file", path)
			}
		case err.Error() != logged:
			logged = err.Error()
			slog.Error("cannot reload the "+name+" configuration; keeping the previous one", "error", err)
		}
	}
}
