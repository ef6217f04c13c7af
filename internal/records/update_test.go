package records

import (
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/store"
)

func newStore() Store {
	local := store.New(store.Options{})
	return Store{Local: local, Proposer: store.NewLocal(local)}
}

func TestUpdate_RetriesWithTheNewValue(t *testing.T) {
	s, attempts := newStore(), 0
	err := Update(t.Context(), s, "/count", func(count *int) (bool, error) {
		*count++
		if attempts++; attempts == 1 {
			return true, s.Write(t.Context(), map[string]any{"/count": 10})
		}
		return true, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	var got int
	if _, err := s.Get("/count", &got); err != nil {
		t.Fatal(err)
	}
	if got != 11 || attempts != 2 {
		t.Errorf("got %d after %d attempts, want 11 after 2", got, attempts)
	}
}

func TestUpdate_WritesNothing(t *testing.T) {
	for _, c := range []struct {
		name  string
		write bool
		err   error
	}{
		{name: "no change"},
		{name: "failure", write: true, err: errors.New("refused")},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStore()
			err := Update(t.Context(), s, "/count", func(*int) (bool, error) { return c.write, c.err })
			if !errors.Is(err, c.err) {
				t.Errorf("got the error %v, want %v", err, c.err)
			}
			if version, err := s.Get("/count", nil); err != nil || version.Revision != 0 {
				t.Errorf("got revision %d and the error %v, want no record", version.Revision, err)
			}
		})
	}
}
