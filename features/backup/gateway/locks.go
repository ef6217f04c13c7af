package gateway

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"sync"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const maxLocks = 64

// lockStore holds one client's lock files.
type lockStore struct {
	mu    sync.Mutex
	locks map[string][]byte
}

func (s *lockStore) snapshot() map[string][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.locks)
}

func (s *lockStore) Put(_ context.Context, name string, r io.Reader, _ int64) error {
	content, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, exists := s.locks[name]; !exists && len(s.locks) >= maxLocks {
		return refusal(http.StatusForbidden, "this job holds too many locks")
	}
	s.locks[name] = content
	return nil
}

func (s *lockStore) Get(_ context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	content, ok := s.snapshot()[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(io.NewSectionReader(bytes.NewReader(content), offset, cmp.Or(length, maxSmallFileBytes))), nil
}

func (s *lockStore) Stat(_ context.Context, name string) (sitebackup.Object, error) {
	content, ok := s.snapshot()[name]
	if !ok {
		return sitebackup.Object{}, fs.ErrNotExist
	}
	return sitebackup.Object{Name: name, Bytes: int64(len(content))}, nil
}

func (s *lockStore) List(_ context.Context, _ string, visit func(sitebackup.Object) error) error {
	for name, content := range s.snapshot() {
		if err := visit(sitebackup.Object{Name: name, Bytes: int64(len(content))}); err != nil {
			return err
		}
	}
	return nil
}

func (s *lockStore) Delete(_ context.Context, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.locks, name)
	return nil
}
