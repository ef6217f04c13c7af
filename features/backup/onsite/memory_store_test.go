package onsite

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"strings"
	"sync"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

var errPowerCut = errors.New("the host has lost power")

// memoryStore is a host's copy. Its zero value is empty, and never fails.
type memoryStore struct {
	sitebackup.ObjectStore
	space  sitebackup.DiskSpace
	isDown bool

	mu      sync.Mutex
	objects map[string]string
	// failAt, if it is above 0, is the number of the change from which all changes fail.
	changes, failAt int
}

func (s *memoryStore) String() string                      { return "memory" }
func (s *memoryStore) RemovePartial(context.Context) error { return nil }

func (s *memoryStore) Space(context.Context) (sitebackup.DiskSpace, error) {
	if s.isDown {
		return s.space, errPowerCut
	}
	return s.space, nil
}

func (s *memoryStore) snapshot() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.objects)
}

func (s *memoryStore) change(apply func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changes++; s.failAt > 0 && s.changes >= s.failAt {
		return errPowerCut
	}
	if s.objects == nil {
		s.objects = map[string]string{}
	}
	apply()
	return nil
}

func (s *memoryStore) Put(_ context.Context, name string, r io.Reader, _ int64) error {
	content, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return s.change(func() { s.objects[name] = string(content) })
}

func (s *memoryStore) Delete(_ context.Context, name string) error {
	return s.change(func() { delete(s.objects, name) })
}

func (s *memoryStore) Get(_ context.Context, name string, _, _ int64) (io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	content, found := s.objects[name]
	if !found {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewBufferString(content)), nil
}

func (s *memoryStore) Stat(_ context.Context, name string) (sitebackup.Object, error) {
	content, found := s.snapshot()[name]
	if !found {
		return sitebackup.Object{}, fs.ErrNotExist
	}
	return sitebackup.Object{Name: name, Bytes: int64(len(content))}, nil
}

func (s *memoryStore) List(_ context.Context, dir string, visit func(sitebackup.Object) error) error {
	for name, content := range s.snapshot() {
		if dir == "" || strings.HasPrefix(name, dir+"/") {
			if err := visit(sitebackup.Object{Name: name, Bytes: int64(len(content))}); err != nil {
				return err
			}
		}
	}
	return nil
}
